"""Decodes and hashes the images of a data set as a stream, so that only a few are in memory at once."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ....media.errors import FileRejected
from ....media.pixels.png_batch_hashing import hash_png_batch
from ....media.verdict.examine_image import hash_image
from ..base.errors import UsageError
from .image_reading import AuditedImage, read_image

if TYPE_CHECKING:
    from ....media.dataset.reader import Contents, Entry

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


def decode_entries(contents: Contents) -> Iterator[DecodedEntry]:
    """Yield the images of scanned contents, in the order of their entries. Each step blocks."""
    group: list[tuple[Entry, bytes | UsageError | None]] = []
    size_bytes = 0
    for entry in contents.entries():
        data = _read(entry)
        group.append((entry, data))
        size_bytes += len(data) if isinstance(data, bytes) else 0
        if len(group) == GROUP_FILES or size_bytes > GROUP_BYTES:
            yield from _decode(contents.subject_prefix, group)
            group, size_bytes = [], 0
    yield from _decode(contents.subject_prefix, group)


def _read(entry: Entry) -> bytes | UsageError | None:
    try:
        return None if entry.is_other_format else entry.read()
    except FileRejected as error:
        return UsageError(error.message, advice=error.hint or None)


def _decode(prefix: str, group: Sequence[tuple[Entry, bytes | UsageError | None]]) -> Iterator[DecodedEntry]:
    files = [data if isinstance(data, bytes) else b"" for _, data in group]
    plain = {position: (pixels, look) for position, pixels, look in hash_png_batch(files)}
    for position, (entry, data) in enumerate(group):
        if not isinstance(data, bytes):
            yield DecodedEntry(entry=entry, error=data)
        elif position in plain:
            pixels, look = plain[position]
            yield DecodedEntry(
                entry=entry, image=hash_image(data, prefix + entry.name, pixels, look=look, note=None)
            )
        else:
            try:
                yield DecodedEntry(entry=entry, image=read_image(data, prefix + entry.name))
            except UsageError as error:
                yield DecodedEntry(entry=entry, error=UsageError(error.message))
