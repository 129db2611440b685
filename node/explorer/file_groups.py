"""Groups the files of a published folder for a batch's page, in the same way as `submit` shows them.

A file list may have a million paths. Paths that differ only in their numbers therefore form a *series*, and
only a few examples of each series are kept.
"""

import re
import threading
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from facechain.media.dataset.file_list import ListedFile
from facechain.media.dataset.image_groups import FOLDERS_NAMED_MAX, counted_patterns, group_images
from facechain.node.base.sized_cache import SizedCache
from facechain.node.image_store.storage.stored_list import StoredList

GROUPS_MAX: Final = 60
EXAMPLES_MAX: Final = 40
"""Most files that are listed for one group."""
_SERIES_EXAMPLES: Final = 8
_FOLDERS_APART: Final = 16
_SERIES_CHARACTERS_MAX: Final = 2**20
_DEPTH_MAX: Final = 12
"""With `_SERIES_CHARACTERS_MAX`, this limits the work and the memory for one file list.

A file that exceeds either limit is put in no group.
"""
_NUMBER: Final = re.compile(r"[0-9][0-9a-f]*")
_FILE_BYTES: Final = 512
"""An estimate of the memory for one example, apart from its path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileGroup:
    """Files of one kind, such as `masks/*.png`."""

    pattern: str
    count: int
    examples: tuple[ListedFile, ...]


@dataclass(slots=True)
class _Series:
    count: int = 0
    examples: list[ListedFile] = field(default_factory=list)
    """The first few files and the last file, so that a pattern derived from them matches the rest."""


_GROUPS: Final = SizedCache[tuple[Path, int], tuple[FileGroup, ...]](16 * 2**20)
_GROUPING: Final = threading.Lock()


def groups_of(
    stored: StoredList, images: frozenset[bytes], attachments: frozenset[bytes]
) -> tuple[FileGroup, ...]:
    """Return the groups of files in a stored file list, without the `images` and `attachments` with these hashes.

    The call blocks, and raises the errors of `StoredList`.
    """
    key = stored.path, hash((images, attachments))
    if (groups := _GROUPS.get(key)) is None:
        with _GROUPING:  # requests that arrive together share the work
            if (groups := _GROUPS.get(key)) is None:
                groups = group_files(
                    file
                    for file in stored.files_and_shards()
                    if file.digest not in (images if file.is_image else attachments)
                )
                paths = (file.path for group in groups for file in group.examples)
                _GROUPS.put(key, groups, _FILE_BYTES + sum(4 * len(path) + _FILE_BYTES for path in paths))
    return groups


def group_files(files: Iterable[ListedFile]) -> tuple[FileGroup, ...]:
    """Return the groups, beginning with those in the top folder. At each depth, single files come first."""
    series, groups = _series_of(files), list[FileGroup]()
    for is_image in (False, True):
        examples = {file.path: file for item in series for file in item.examples if file.is_image == is_image}
        unseen = {item.examples[-1].path: item.count - len(item.examples) for item in series}
        for pattern, paths in _patterns(sorted(examples)):
            count = sum(1 + unseen.get(path, 0) for path in paths)
            shown = tuple(examples[path] for path in paths[:EXAMPLES_MAX])
            groups.append(FileGroup(pattern=pattern, count=count, examples=shown))
    groups.sort(key=lambda group: (group.pattern.count("/"), group.count > 1, group.pattern))
    return tuple(groups[:GROUPS_MAX])


def _patterns(paths: list[str]) -> Iterable[tuple[str, list[str]]]:
    """Yield the path patterns that a dry run of `submit` prints, each with its paths.

    A group that spans only a few folders gets one pattern per folder.
    """
    for group in group_images(paths):
        by_folder = defaultdict[str, list[str]](list)
        for path in group.paths:
            by_folder[path.rpartition("/")[0]].append(path)
        is_split = len(by_folder) <= FOLDERS_NAMED_MAX
        parts = [by_folder[name] for name in sorted(by_folder)] if is_split else [list(group.paths)]
        yield from zip((pattern for pattern, _ in counted_patterns([group])), parts, strict=True)


def _series_of(files: Iterable[ListedFile]) -> list[_Series]:
    """Sort files into series of paths that differ only in their numbers.

    If the same pattern occurs in many folders, the first `_FOLDERS_APART` folders get a series each. The
    remaining folders share one series.
    """
    found, folders = dict[tuple[bool, str, str], _Series](), Counter[str]()
    characters = {
        True: 0,
        False: 0,
    }  # the top folder has its own share, so that its files are never crowded out
    for file in files:
        shape, folder = _NUMBER.sub("0", file.path), file.path.rpartition("/")[0]
        key, is_top = (file.is_image, shape, folder), not folder
        if key not in found and folders[shape] >= _FOLDERS_APART:
            key = file.is_image, shape, ""
        if key not in found:
            if characters[is_top] > _SERIES_CHARACTERS_MAX or file.path.count("/") > _DEPTH_MAX:
                continue
            found[key] = _Series()
            folders[shape] += 1
        series = found[key]
        series.count += 1
        series.examples[_SERIES_EXAMPLES - 1 :] = [file]
        characters[is_top] += len(file.path) if series.count <= _SERIES_EXAMPLES else 0
    return list(found.values())
