"""Reads and hashes the images to be audited, and raises `UsageError` for files that are not valid images."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import UsageError
from facechain.media.verdict.examine_image import AuditedImage, examine_image, hash_image
from facechain.system.files.unreadable_forms import why_unreadable

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import Pixels

__all__ = ["AuditedImage", "open_image", "read_image", "read_image_file", "read_small", "registered_pixels"]


def open_image(path: Path) -> AuditedImage:
    """Read and hash an image file. Raise UsageError if it is not an image, is too large or is damaged."""
    return read_image(read_image_file(path), str(path))


def registered_pixels(image: AuditedImage | None, pixel_hash: bytes) -> Pixels | None:
    """Decode an audited file again, since an audit keeps only hashes. Return None unless it has this pixel hash."""
    if image is not None and image.pixels is not None:
        return image.pixels if image.pixel_hash == pixel_hash else None
    try:
        again = open_image(Path(image.path)) if image is not None and Path(image.path).is_file() else None
    except OSError, UsageError:
        return None
    return again.pixels if again is not None and again.pixel_hash == pixel_hash else None


def read_image_file(path: Path) -> bytes:
    """Read an image file, stopping one byte past the size limit so that an oversized file can be detected."""
    from facechain.media.pixels.pixel_hashing import MAX_FILE_BYTES
    from facechain.system.files.bounded_read import read_bounded

    with path.open("rb") as file:
        return read_bounded(file, MAX_FILE_BYTES)


def read_image(data: bytes, name: str) -> AuditedImage:
    """Decode and hash an image file's bytes. Raise UsageError, mentioning `name`, if they are not a valid image."""
    from facechain.media.pixels.pixel_hashing import ImageRejected

    try:
        return examine_image(data, name)
    except ImageRejected as error:
        if (cause := why_unreadable(data)) is not None:
            raise UsageError(f"{name}: {cause}") from error
        raise UsageError(name).because(error) from error


def read_small(files: Sequence[tuple[str, bytes]]) -> list[AuditedImage | UsageError]:
    """Decode and hash many image files, given as (name, bytes) pairs. Simple PNGs are decoded together, for speed.

    An invalid file does not raise: its UsageError takes its place in the returned list.
    """
    from facechain.media.pixels.png_batch_hashing import hash_png_batch

    found: dict[int, AuditedImage | UsageError] = {}
    for position, pixels, phash in hash_png_batch([data for _, data in files]):
        name, data = files[position]
        found[position] = hash_image(data, name, pixels, phash=phash, note=None)
    for position, (name, data) in enumerate(files):
        if position not in found:
            try:
                found[position] = read_image(data, name)
            except UsageError as error:
                found[position] = error
    return [found[position] for position in range(len(files))]
