"""Says which files of a batch would be registered and which only attached, before anything is signed."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from facechain.media.dataset.file_list import FileList, shard_holding
from facechain.media.dataset.folder_listing import Counted, counted_files, counted_images
from facechain.media.dataset.image_groups import group_images

if TYPE_CHECKING:
    from .batch_reader import BatchFolder


def registered_folders(folder: BatchFolder) -> Counted:
    return counted_images(folder.image_groups or group_images(folder.names))


def attached_folders(folder: BatchFolder) -> Counted:
    """Count the files that are published without a claim, the unregistered images in shards, and unopened shards."""
    shards = (
        set() if folder.file_list is None else {file.path for file in FileList.of(folder.file_list).shards()}
    )
    opened = {
        shard_holding(path, shards) for path in (*folder.names, *folder.unregistered_in_shards) if shards
    }
    return counted_files([*_attached_paths(folder), *sorted(shards - opened)])


def each_path(folder: BatchFolder) -> Iterator[tuple[str, str]]:
    """Yield `registered`, `attached` or `shard` with each path."""
    yield from (("registered", path) for path in sorted(folder.names))
    yield from (("attached", path) for path in _attached_paths(folder))
    if folder.file_list is not None:
        yield from (("shard", file.path) for file in FileList.of(folder.file_list).shards())


def _attached_paths(folder: BatchFolder) -> list[str]:
    files = () if folder.file_list is None else FileList.of(folder.file_list).attachments()
    return [*(file.path for file in files), *folder.unregistered_in_shards]
