"""Finds the files of a published folder that its README links to."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from facechain.media.dataset.file_list import ListedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.served_folder import ServedFolder
from facechain.system.errors import FileRejected

from .set_indexes import PageIndexes

_FILE_BYTES: Final = 512
"""An estimate of the memory for one entry, apart from its path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkedFiles:
    """Those of a README's paths that its folder has, whether or not this node serves them."""

    files: Mapping[str, ListedFile]
    folders: frozenset[str]
    image_folders: frozenset[str] = frozenset()
    """The folders that have registered images, and so can be filtered by."""

    @property
    def memory_bytes(self) -> int:
        return sum(_FILE_BYTES + 4 * len(path) for path in (*self.files, *self.folders, *self.image_folders))


def linked_files(
    snapshot: ChainSnapshot, folder: ServedFolder, paths: Collection[str], indexes: PageIndexes
) -> LinkedFiles:
    """Look up the `paths` that a folder's README links to. None is found until the file list has been searched."""
    found, key = None, ("readme", folder.recorded.digest)
    if paths:
        search = partial(_search, folder, frozenset(paths))
        found = indexes.get(snapshot, key, search, images=0, file_bytes=folder.recorded.size_bytes)
    return found or LinkedFiles(files={}, folders=frozenset())


def _search(folder: ServedFolder, paths: frozenset[str], _snapshot: ChainSnapshot) -> LinkedFiles | None:
    files, folders, previous = {}, {False: set[str](), True: set[str]()}, {False: "", True: ""}
    try:
        for file in folder.stored_list.files():
            if file.path in paths:
                files[file.path] = file
            parent = file.path.rpartition("/")[0]
            # The list is sorted, so the parents that the previous file of this kind has too were looked at already.
            while parent and not previous[file.is_image].startswith(f"{parent}/"):
                if parent in paths:
                    folders[file.is_image].add(parent)
                parent = parent.rpartition("/")[0]
            previous[file.is_image] = file.path
    except FileRejected, OSError:
        return None
    return LinkedFiles(files=files, folders=frozenset(folders[False]), image_folders=frozenset(folders[True]))
