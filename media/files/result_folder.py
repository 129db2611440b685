"""Writes one output file per input image into a folder, for `facechain mark` and `facechain anonymize`.

An existing file is never replaced. If an earlier run made that file from the same input image, the image
counts as finished, so a command can be repeated or resumed. Any other file of that name is an error.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from facechain.media.errors import TargetExistsError
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_sources import read_path
from facechain.system.files.locks import FOLDER_FLAGS, acquire
from facechain.system.files.s3_folders import S3Path
from facechain.system.files.synced import make_folders, sync_files

from .image_finder import FoundImage

RESULT_GROWTH_MAX: Final = 2
"""The size limit for reading back an output file, as a multiple of the size limit for input images.

Outputs can outgrow their inputs, because they are re-encoded or gain signed metadata.
"""


class ResultFolder:
    """The folder into which one invocation of a command writes one output file per input image."""

    def __init__(self, path: Path | str) -> None:
        self.path = Path(path)
        self.location: Path | S3Path = self.path
        """The output folder as named in messages. For output to S3, this is the URL, and `path` is a local stand-in."""
        self._sources: dict[str, str] = {}
        """Maps each output file name that this command wrote or found to the name of its input image."""

    @contextmanager
    def locked(self, *, wait: bool = True) -> Iterator[None]:
        """Create the output folder and lock it against other processes.

        If another process has the lock and `wait` is False, raise TargetExistsError.
        """
        make_folders(self.path)
        try:
            held = acquire(self.path, FOLDER_FLAGS, wait=wait)
        except BlockingIOError:
            raise TargetExistsError(
                f"another process is writing to {self.path}",
                advice="wait for it to finish, or choose another --out",
            ) from None
        with held:
            yield

    def has(self, name: str) -> bool:
        """Return whether the output folder already has an entry called `name`, even if it is only a broken link."""
        return os.path.lexists(self.path / name)

    def create(self, image: FoundImage, data: bytes, durability: Durability = Durability.CONTENT) -> bool:
        """Write `data` atomically as the output file of `image`. Return False if a file of that name exists.

        The caller must be inside `locked()`, and must call `sync` before it reports success.
        """
        target = self.path / image.output_name
        if self.has(image.output_name):
            return False
        try:
            make_folders(target.parent)
        except (FileExistsError, NotADirectoryError) as error:
            raise TargetExistsError(
                f"cannot write {target}: a file already exists where its parent folder should be",
                advice="choose another --out",
            ) from error
        write_file(target, data, durability=durability)
        self._sources[image.output_name] = image.name
        return True

    def sync(self) -> None:
        """Sync the output files that this command wrote or found, since the user may then delete the originals."""
        sync_files(self.path / name for name in self._sources)

    def is_taken_by_another(self, image: FoundImage) -> bool:
        """Return whether another input image of this run has already taken the output file name that `image` needs."""
        return self._sources.get(image.output_name, image.name) != image.name

    def read_existing(self, image: FoundImage, is_result: Callable[[bytes], bool]) -> bytes:
        """Return the content of an image's existing output file.

        Raise TargetExistsError unless `is_result(content)` confirms that the file was made from this image.
        """
        if not is_result(data := self.read_result(image)):
            raise self.taken_error(image)
        self.assign(image)
        return data

    def read_result(self, image: FoundImage) -> bytes:
        """Return the content of an image's existing output file.

        Raises:
            TargetExistsError: something else, such as a folder, has that file's name.
        """
        target = self.path / image.output_name
        if not target.is_file():
            raise self.taken_error(image)
        return read_path(str(target), RESULT_GROWTH_MAX * MAX_FILE_BYTES)

    def assign(self, image: FoundImage) -> None:
        """Note that an existing output file was made from `image`, so that no other image of this run gets its name."""
        self._sources.setdefault(image.output_name, image.name)

    def taken_error(self, image: FoundImage) -> TargetExistsError:
        """Return the error for an input image whose output file name is already used by an unrelated file."""
        name, target = image.output_name, self.location / image.output_name
        if self.is_taken_by_another(image):
            return TargetExistsError(
                f"{target} is already the copy of {self._sources[name]}",
                advice="rename one of the two images, or choose another --out",
            )
        if _is_same_file(self.path / name, image.given / image.inside):
            return TargetExistsError(
                "--out is the folder that contains the originals, which are never overwritten",
                advice="choose another folder with --out",
            )
        # The file may be another input, or somebody's only original, so the advice never is to delete it.
        return TargetExistsError(
            f"{target} already exists and was not made from this image with these options",
            advice="choose another --out, or move that file out of the way",
        )


def _is_same_file(first: Path, second: Path) -> bool:
    try:
        return first.samefile(second)
    except OSError:
        return False
