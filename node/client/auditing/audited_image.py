"""Opening the image that is audited, with the client's errors for a file that cannot be read."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ....media.verdict.audited_image import AuditedImage, examine_image, hash_image
from ..base.errors import UsageError

__all__ = ["AuditedImage", "open_image", "read_image", "read_image_file", "read_small"]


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
    from ....media.pixels.image import ImageRejected

    try:
        return examine_image(data, name)
    except ImageRejected as error:
        raise UsageError(name, expected=error.expected, got=error.got) from error


def read_small(files: Sequence[tuple[str, bytes]]) -> list[AuditedImage | UsageError]:
    """Read small images, each with its name, as `read_image` does: the plain ones together, in a third of the time."""
    from ....media.pixels.small_pictures import read_together

    found: dict[int, AuditedImage | UsageError] = {}
    for position, pixels, look in read_together([data for _, data in files]):
        name, data = files[position]
        found[position] = hash_image(data, name, pixels, look=look, note=None)
    for position, (name, data) in enumerate(files):
        if position not in found:
            try:
                found[position] = read_image(data, name)
            except UsageError as error:
                found[position] = error
    return [found[position] for position in range(len(files))]
