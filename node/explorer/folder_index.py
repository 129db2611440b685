"""Knows the folder of each image of a published folder, so that visitors can filter by it.

The folders are sorted by path, so a folder and its subfolders have consecutive numbers.
"""

import sys
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.served_folder import ServedFolder
from facechain.system.errors import FileRejected

from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

TOP: Final = "."
"""Stands for the images that are in no subfolder. No folder can have this name."""
NAMES_BYTES_MAX: Final = 8 * 2**20
"""Memory limit for the names of one set's folders. It allows about 100,000 short ones."""
LISTED_MAX: Final = 1_000
LISTED_CHARACTERS_MAX: Final = 50_000
"""With more folders or longer names than this, visitors type a folder instead of choosing from a list."""
_IMAGES_READ_AT_ONCE: Final = 4_096
_NO_FOLDER: Final = "\0"
"""The entry of the images inside shards, whose paths pages do not show. It sorts before every path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderIndex:
    """The folder of each image of a batch."""

    names: Sequence[str] = ()
    """The sorted paths of the folders that have images, each with a slash at its end."""
    codes: NDArray[np.uint32] | None = None
    """For each image, the position of its folder in `names`. None if the images cannot be filtered."""
    choices: Sequence[str] | None = ()
    """The folders and all their parents, or None if they are too many to list."""
    is_too_large: bool = False

    @property
    def memory_bytes(self) -> int:
        texts = sum(map(sys.getsizeof, (*self.names, *(self.choices or ()))))
        return texts + (0 if self.codes is None else self.codes.nbytes)

    def span(self, folder: str) -> tuple[int, int]:
        """Return the range of the codes of a folder and its subfolders."""
        if _NO_FOLDER in folder:
            return 0, 0
        # In the order of characters, "0" follows "/".
        return bisect_left(self.names, f"{folder}/"), bisect_left(self.names, f"{folder}0")


def folder_index(
    snapshot: ChainSnapshot, parts: SetParts, folder: ServedFolder, indexes: PageIndexes
) -> FolderIndex | None:
    """Return the index of a folder that this node serves, or None while it is being built or if its list is lost."""
    if parts.images > IMAGES_MAX:
        return FolderIndex(is_too_large=True)
    build, list_bytes = partial(_build, parts, folder), folder.recorded.size_bytes
    return indexes.get(snapshot, ("folders", parts.ids), build, images=parts.images, file_bytes=list_bytes)


def _build(parts: SetParts, folder: ServedFolder, snapshot: ChainSnapshot) -> FolderIndex | None:
    def folders() -> Iterable[str]:
        for first in range(0, parts.images, _IMAGES_READ_AT_ONCE):
            numbers = range(first, min(first + _IMAGES_READ_AT_ONCE, parts.images))
            for file in folder.stored_list.images_at(
                numbers, parts=parts.ids, file_hashes=parts.file_hashes(snapshot), count=parts.images
            ):
                yield _NO_FOLDER if file.is_packed else f"{file.path.rpartition('/')[0] or TOP}/"

    try:
        return index_folders(folders())
    except FileRejected:  # the list does not match the batch, and never will
        return FolderIndex()
    except OSError:
        return None


def index_folders(folders: Iterable[str]) -> FolderIndex:
    """Index the folder of each image, which is given as a path with a slash at its end."""
    import numpy as np

    seen, codes, names_bytes = dict[str, int](), array("I"), 0
    for name in folders:
        if name not in seen:
            seen[name] = len(seen)
            if (names_bytes := names_bytes + sys.getsizeof(name)) > NAMES_BYTES_MAX:
                return FolderIndex(is_too_large=True)
        codes.append(seen[name])
    names = sorted(seen)
    position = np.argsort([seen[name] for name in names]).astype(np.uint32)
    return FolderIndex(names=names, codes=position[np.asarray(codes)], choices=_with_parents(names))


def _with_parents(names: Iterable[str]) -> list[str] | None:
    choices, characters = set[str](), 0
    for name in names:
        folder = name
        while (folder := folder.rpartition("/")[0]) and folder not in choices:
            choices.add(folder)
            characters += len(folder)
            if len(choices) > LISTED_MAX or characters > LISTED_CHARACTERS_MAX:
                return None
    return sorted(choices, key=lambda folder: folder.split("/"))
