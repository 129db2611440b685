"""Opens the images that are to be registered as a batch: a folder, a zip archive or a single image file."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from facechain.media.files.image_finder import is_folder_or_archive
from facechain.media.files.nested_archives import open_container
from facechain.media.formats.identification import describe_non_image, format_of
from facechain.system.files.file_sources import HEAD_BYTES, FolderSource, Source, ZipSource
from facechain.system.files.unreadable_forms import SPLIT_ZIP, why_unreadable

from .batch_rejection import BatchFolderSource, BatchRejected, open_archive
from .image_list_as_folder import ListedImages

EXPECTED: Final = "a folder, a zip archive or an image"


@contextmanager
def open_source(path: Path, *, keep_broken: bool = False) -> Iterator[Source]:
    """Open a folder, a zip archive or an image for reading. Raise BatchRejected for anything else.

    With `keep_broken`, a damaged nested archive is listed as an unreadable file instead of raising an error.
    """
    if is_folder_or_archive(path):
        with open_container(path, keep_broken=keep_broken, error=BatchRejected) as source:
            yield source
        return
    if not path.is_file():
        raise BatchRejected(f"{path} does not exist or is not a regular file", advice=f"specify {EXPECTED}")
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    if format_of(head) is None:
        cause = SPLIT_ZIP if why_unreadable(head) == SPLIT_ZIP else f"it is {describe_non_image(head)}"
        raise BatchRejected(f"{path} is not {EXPECTED}: {cause}")
    yield ListedImages([path])


@contextmanager
def open_tree(path: Path) -> Iterator[FolderSource | ZipSource]:
    """Open a folder or a zip archive. Nested archives are treated as plain files. Raises BatchRejected."""
    if not is_folder_or_archive(path):
        raise BatchRejected(f"{path} is not a folder or a zip archive, so it cannot be published as one")
    if path.is_dir():
        yield BatchFolderSource(path)
    else:
        with path.open("rb") as file, open_archive(path, file) as source:
            yield source
