"""Adapts a list of images, given as paths or bytes, to the `Source` interface from which batches are read."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.pixel_hashing import MAX_FILE_BYTES
from facechain.system.files.file_sources import HEAD_BYTES, read_path

from .batch_rejection import BatchRejected


def read_paths(paths: Sequence[Path], wanted: Collection[bytes]) -> Iterator[tuple[bytes, str, bytes]]:
    """Yield the hash, name and bytes of each wanted file among `paths` once. Unreadable files are skipped."""
    rest = set(wanted)
    for path in paths:
        with suppress(BatchRejected):
            if (
                rest
                and (digest := sha256(data := read_path(str(path), MAX_FILE_BYTES, BatchRejected))) in rest
            ):
                rest.remove(digest)
                yield digest, str(path), data


class ListedImages:
    """Presents a list of images, given as paths or bytes, as if it were a folder of files.

    The files are named by their position in the list: `00000000.png`, `00000001.png` and so on. That position
    is also the number under which an image is registered.
    """

    def __init__(self, images: Sequence[Path | bytes]) -> None:
        given: Sequence[object] = images  # callers may be untyped, and a str is a sequence too
        for image in given:
            if not isinstance(image, Path | bytes):
                raise BatchRejected(f"each image must be a pathlib.Path or bytes, not {type(image).__name__}")
        self._images = images
        self.junk_files: tuple[str, ...] = ()
        self.names = tuple(f"{number:08d}.png" for number in range(len(images)))

    @property
    def paths(self) -> list[Path]:
        """The images that were given as paths."""
        return [image for image in self._images if isinstance(image, Path)]

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        image = self.image(name)
        if isinstance(image, Path):
            return read_path(str(image), max_bytes, BatchRejected)
        if len(image) > max_bytes:
            raise BatchRejected(f"{self.describe(name)} is larger than the limit of {max_bytes} bytes")
        return image

    def head(self, name: str) -> bytes:
        return self.read(name)[:HEAD_BYTES]

    def describe(self, name: str) -> str:
        """Return the image's name for messages: its path, or "image N" if it was given as bytes."""
        image = self.image(name)
        return str(image) if isinstance(image, Path) else f"image {int(name.partition('.')[0])}"

    def image(self, name: str) -> Path | bytes:
        """Return the path or bytes of the listed image whose made-up file name is `name`, such as `00000003.png`."""
        return self._images[int(name.partition(".")[0])]
