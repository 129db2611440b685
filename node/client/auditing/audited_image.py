"""The image that is audited: its hashes, and its look whatever it was coded with.

Owns the opening of one file in hand. An image that cannot be registered (a TIFF of floats, a raw file) has no
pixel hash, but it may be an altered copy of one that is, so its look counts.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from ..base.errors import UsageError

if TYPE_CHECKING:
    from ....consensus.audit.proofs import Subject
    from ....media.pixels.image import Pixels
    from ....media.pixels.query_transforms import Reading


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedImage:
    """What is known of a file in hand."""

    path: str
    """Or another name, of an image that came as bytes."""
    file_hash: bytes
    pixel_hash: bytes | None
    """None for an image that cannot be registered."""
    look: bytes
    note: str | None
    """Why it has no pixel hash."""
    is_lossy: bool = False
    """Whether another decoder may find other pixels, so that the file hash decides."""
    pixels: Pixels | None = field(default=None, repr=False, compare=False)
    """Held until the audit is over."""
    shown: bytes | None = None
    """Its look in viewers, where they may turn what is registered as it is stored."""

    @property
    def digest(self) -> bytes:
        """The hash to look for first."""
        return self.pixel_hash or self.file_hash

    @property
    def subject(self) -> Subject:
        """What evidence has to be about."""
        from ....consensus.audit.proofs import Subject

        return Subject(pixel_hash=self.pixel_hash, file_hash=self.file_hash)

    def readings(self) -> tuple[Reading, ...]:
        """Return its look, and its looks with common changes undone; none of them when it has no structure."""
        from ....media.pixels.perceptual import is_telling
        from ....media.pixels.query_transforms import Change, Reading, read_again

        if self.pixels is not None:
            return read_again(self.pixels, shown=self.shown)
        return (Reading(change=Change.NONE, look=self.look),) if is_telling(self.look) else ()

    def without_pixels(self) -> AuditedImage:
        """Return what an answer needs, which takes little memory."""
        return replace(self, pixels=None)


def open_image(path: Path) -> AuditedImage:
    """Read and hash an image file; UsageError when it is none, too large or damaged."""
    return read_image(read_image_file(path), str(path))


def read_image_file(path: Path) -> bytes:
    """Return what an image file holds, at most a byte more than an image may have; OSError."""
    from ....media.files.bounded_files import read_bounded
    from ....media.pixels.image import MAX_FILE_BYTES

    with path.open("rb") as file:
        return read_bounded(file, MAX_FILE_BYTES)


def read_image(data: bytes, name: str) -> AuditedImage:
    """Hash the bytes of an image file, which errors call `name`; UsageError as in `open_image`."""
    from ....media.pixels.image import ImageRejected, decode_for_look, decode_image
    from ....media.pixels.perceptual import perceptual_hash

    note = None
    try:
        pixels = decode_image(data)
    except ImageRejected as error:
        found = None if error.code in {"image-size", "image-damaged"} else decode_for_look(data)
        if found is None:
            raise UsageError(name, expected=error.expected, got=error.got) from error
        pixels, note = found, error.got
    return _hashed(data, name, pixels, look=perceptual_hash(pixels), note=note)


def read_small(files: Sequence[tuple[str, bytes]]) -> list[AuditedImage | UsageError]:
    """Read small images, each with its name, as `read_image` does: the plain ones together, in a third of the time."""
    from ....media.pixels.small_pictures import read_together

    found: dict[int, AuditedImage | UsageError] = {}
    for position, pixels, look in read_together([data for _, data in files]):
        name, data = files[position]
        found[position] = _hashed(data, name, pixels, look=look, note=None)
    for position, (name, data) in enumerate(files):
        if position not in found:
            try:
                found[position] = read_image(data, name)
            except UsageError as error:
                found[position] = error
    return [found[position] for position in range(len(files))]


def _hashed(data: bytes, name: str, pixels: Pixels, *, look: bytes, note: str | None) -> AuditedImage:
    from ....media.pixels.image import file_hash, is_lossy, pixel_hash
    from ....media.pixels.query_transforms import look_as_shown

    return AuditedImage(
        path=name,
        file_hash=file_hash(data),
        pixel_hash=None if note else pixel_hash(pixels),
        look=look,
        note=note,
        is_lossy=note is None and is_lossy(data),
        pixels=pixels,
        shown=None if note else look_as_shown(data),
    )
