"""Decodes the images of a data set and asks a node about them as a stream, so that only a few are in memory at once."""

from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import aclosing, closing
from dataclasses import dataclass, replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from facechain.client.auditing.image.bulk_audit import GROUP_MAX, Audited, OrdinaryHash, verify_each
from facechain.client.auditing.image.image_reading import AuditedImage, read_image
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import UsageError
from facechain.consensus.base.exit_codes import advice_of
from facechain.media.pixels.png_batch_decoder import is_bare
from facechain.media.verdict.examine_group import examine_plain, hash_group
from facechain.system.errors import FileRejected
from facechain.system.workers.worker_calls import WORKERS, WorkerCalls

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_inputs import AuditInput
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.media.dataset.reader import Entry


GROUP_FILES: Final = 64
GROUP_BYTES: Final = 2**24
"""Files are read in groups, because small PNGs decode faster together. A group ends at this size."""
AHEAD_BYTES: Final = 2**26
"""Reading pauses while more than this many bytes are waiting for the worker processes."""

type _Group = list[tuple[Entry, bytes | UsageError | None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class DecodedEntry:
    """An image of a data set, with its pixels and hashes or the reason why it has none."""

    entry: Entry
    image: AuditedImage | None = None
    error: UsageError | None = None
    """Both are None for an image in a format that cannot be registered."""


def decode_entries(entries: Iterator[Entry], prefix: str) -> Iterator[DecodedEntry]:
    """Yield the image of each entry, whose path in messages starts with `prefix`. Each step blocks."""
    for group, _ in _read_groups(entries):
        yield from _complete(prefix, group, dict(examine_plain(_named_files(prefix, group))))


def hash_entries(entries: Iterator[Entry], prefix: str) -> Iterator[DecodedEntry]:
    """Hash the entries on all cores. This replaces `decode_entries` for callers that need no pixels."""
    waiting: deque[tuple[_Group, int, Future[dict[int, dict[str, Any]]]]] = deque()

    def oldest() -> Iterator[DecodedEntry]:
        group, _, hashes = waiting.popleft()
        images = {position: AuditedImage(**values) for position, values in hashes.result().items()}
        return _complete(prefix, group, images)

    with closing(WorkerCalls()) as calls:
        threads = ThreadPoolExecutor(WORKERS, thread_name_prefix="hash")
        try:
            for group, size_bytes in _read_groups(entries):
                hashes = threads.submit(calls.call, hash_group, _named_files(prefix, group))
                waiting.append((group, size_bytes, hashes))
                ahead = 2 * WORKERS if calls.has_workers else 0
                while len(waiting) > ahead or sum(size for _, size, _ in waiting) > AHEAD_BYTES:
                    yield from oldest()
            while waiting:
                yield from oldest()
        finally:
            threads.shutdown(wait=False, cancel_futures=True)


def _read_groups(entries: Iterator[Entry]) -> Iterator[tuple[_Group, int]]:
    """Yield each group of files with its size in bytes."""
    group: _Group = []
    size_bytes = 0
    for entry in entries:
        data = _read(entry)
        group.append((entry, data))
        size_bytes += len(data) if isinstance(data, bytes) else 0
        if len(group) == GROUP_FILES or size_bytes > GROUP_BYTES:
            yield group, size_bytes
            group, size_bytes = [], 0
    if group:
        yield group, size_bytes


def _read(entry: Entry) -> bytes | UsageError | None:
    try:
        return None if entry.is_other_format else entry.read()
    except UsageError as error:  # the reader's own, which has its advice
        return error
    except FileRejected as error:
        return UsageError(error.message, advice=advice_of(error))


def _named_files(prefix: str, group: _Group) -> list[tuple[str, bytes]]:
    """Return each entry's path and bytes. The bytes are empty if the file is unread or too large to copy."""
    return [
        (prefix + entry.name, data if isinstance(data, bytes) and len(data) <= GROUP_BYTES else b"")
        for entry, data in group
    ]


def _complete(prefix: str, group: _Group, known: Mapping[int, AuditedImage]) -> Iterator[DecodedEntry]:
    """Yield a group's images in order, and decode those that are not `known`, one at a time."""
    for position, (entry, data) in enumerate(group):
        if position in known:
            yield DecodedEntry(entry=entry, image=known[position])
        elif not isinstance(data, bytes):
            yield DecodedEntry(entry=entry, error=data)
        else:
            try:
                image = read_image(data, prefix + entry.name)
            except UsageError as error:
                yield DecodedEntry(entry=entry, error=error)
            else:
                yield DecodedEntry(entry=entry, image=replace(image, is_bare_png=is_bare(data)))


async def from_thread[ItemT](items: Iterator[ItemT]) -> AsyncGenerator[ItemT]:
    """Yield the items of an iterator whose steps block."""
    while group := await in_thread(lambda: list(islice(items, GROUP_MAX))):
        for item in group:
            yield item


async def with_audits[ItemT](
    trust: NodeAndNetwork, items: Iterator[ItemT], as_input: Callable[[ItemT], AuditInput]
) -> AsyncGenerator[tuple[ItemT, Audited | OrdinaryHash]]:
    """Yield each item with the node's verified answer about it. The items are taken in a thread."""
    waiting: deque[ItemT] = deque()

    def inputs() -> Iterator[AuditInput]:
        for item in items:
            waiting.append(item)
            yield as_input(item)

    audits = verify_each(trust.node, inputs(), trusted=trust.trusted, trust_store=trust.trust_store)
    async with aclosing(audits):
        async for found in audits:
            yield waiting.popleft(), found
