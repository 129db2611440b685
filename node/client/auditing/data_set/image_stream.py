"""Decodes the images of a data set and asks a node about them as a stream, so that only a few are in memory at once."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from itertools import islice
from typing import TYPE_CHECKING, Final, TypeVar

from .....media.errors import FileRejected
from .....media.pixels.png_batch_decoder import is_bare
from .....media.pixels.png_batch_hashing import hash_png_batch
from .....media.verdict.examine_image import hash_image
from ...base.asyncio_bridge import in_thread
from ...base.errors import UsageError
from ..image.bulk_audit import GROUP_MAX, Audited, audit_each
from ..image.image_reading import AuditedImage, read_image

if TYPE_CHECKING:
    from .....media.dataset.reader import Entry
    from ..image.bulk_inputs import AuditInput
    from ..trust.node_and_network import NodeAndNetwork

ItemT = TypeVar("ItemT")

GROUP_FILES: Final = 64
GROUP_BYTES: Final = 2**24
"""Files are read in groups, because small PNGs decode faster together. A group ends at this size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DecodedEntry:
    """An image of a data set, with its pixels and hashes or the reason why it has none."""

    entry: Entry
    image: AuditedImage | None = None
    error: UsageError | None = None
    """Both are None for an image in a format that cannot be registered."""


def decode_entries(entries: Iterator[Entry], prefix: str) -> Iterator[DecodedEntry]:
    """Yield the image of each entry, whose path in messages starts with `prefix`. Each step blocks."""
    group: list[tuple[Entry, bytes | UsageError | None]] = []
    size_bytes = 0
    for entry in entries:
        data = _read(entry)
        group.append((entry, data))
        size_bytes += len(data) if isinstance(data, bytes) else 0
        if len(group) == GROUP_FILES or size_bytes > GROUP_BYTES:
            yield from _decode(prefix, group)
            group, size_bytes = [], 0
    yield from _decode(prefix, group)


def _read(entry: Entry) -> bytes | UsageError | None:
    try:
        return None if entry.is_other_format else entry.read()
    except UsageError as error:  # the reader's own, which has its advice
        return error
    except FileRejected as error:
        return UsageError(error.message, advice=error.hint or None)


def _decode(prefix: str, group: Sequence[tuple[Entry, bytes | UsageError | None]]) -> Iterator[DecodedEntry]:
    files = [data if isinstance(data, bytes) else b"" for _, data in group]
    plain = {position: (pixels, look) for position, pixels, look in hash_png_batch(files)}
    for position, (entry, data) in enumerate(group):
        if not isinstance(data, bytes):
            yield DecodedEntry(entry=entry, error=data)
            continue
        try:
            if position in plain:
                pixels, look = plain[position]
                image = hash_image(data, prefix + entry.name, pixels, look=look, note=None)
            else:
                image = read_image(data, prefix + entry.name)
        except UsageError as error:
            yield DecodedEntry(entry=entry, error=error)
        else:
            is_bare_png = is_bare(data, is_decoded=position in plain)
            yield DecodedEntry(entry=entry, image=replace(image, is_bare_png=is_bare_png))


async def from_thread(items: Iterator[ItemT]) -> AsyncGenerator[ItemT, None]:
    """Yield the items of an iterator whose steps block."""
    while group := await in_thread(lambda: list(islice(items, GROUP_MAX))):
        for item in group:
            yield item


async def with_audits(
    trust: NodeAndNetwork, items: Iterator[ItemT], as_input: Callable[[ItemT], AuditInput]
) -> AsyncGenerator[tuple[ItemT, Audited], None]:
    """Yield each item with the node's verified answer about it. The items are taken in a thread."""
    waiting: deque[ItemT] = deque()

    def inputs() -> Iterator[AuditInput]:
        for item in items:
            waiting.append(item)
            yield as_input(item)

    audits = audit_each(trust.node, inputs(), trusted=trust.trusted, keeper=trust.keeper)
    async with aclosing(audits):
        async for found in audits:
            yield waiting.popleft(), found
