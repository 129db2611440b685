"""Lists the folders of a data set by name and count, so that its author sees what would be signed.

Paths cannot tell what an image is, so no folder is hidden behind a pattern unless it is one of a numbered series,
or there are too many to read.
"""

import glob
import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from .image_groups import FOLDERS_NAMED_MAX, ImageGroup, pattern_of

SIBLINGS_NAMED_MAX: Final = 20
FILE_ROWS_MAX: Final = 40
"""If naming the files would take more rows, each subfolder gets one row."""
ROWS_MAX: Final = 100
"""If naming the folders would take more rows, the deepest are joined, as `parent/**`."""
_NUMBER: Final = re.compile(r"[0-9]+")

Counted = tuple[tuple[str, int], ...]
"""Paths or patterns, each with its number of files."""


def counted_images(groups: Iterable[ImageGroup]) -> Counted:
    """Return a pattern for the images of each folder, or of each column of a shard."""
    return _bounded(
        (folder + pattern_of([posixpath.basename(path) for path in paths]), len(paths))
        for group in groups
        for folder, paths in _by_folder(group.paths)
    )


def counted_files(paths: Sequence[str]) -> Counted:
    """Return the names of files of any kind, folder by folder. Like folders, only numbered or many files are joined."""
    by_file, by_folder = Counter[str](), Counter[str]()
    for folder, inside in _by_folder(paths):
        names = [posixpath.basename(path) for path in inside]
        shown = _shown_names(set(names), lambda name: f"*{glob.escape(posixpath.splitext(name)[1])}")
        rows = Counter(folder + shown[name] for name in names)
        by_file.update(rows)
        by_folder.update({folder + pattern_of(names): len(names)} if folder and len(rows) > 1 else rows)
    return _bounded((by_file if len(by_file) <= FILE_ROWS_MAX else by_folder).items())


def _bounded(counted: Iterable[tuple[str, int]]) -> Counted:
    """Join the rows below a folder, the deepest and fullest first, until few are left. Top folders keep their names."""
    rows = list(counted)
    for depth in range(max((pattern.count("/") for pattern, _ in rows), default=0), 0, -1):
        below = defaultdict[str, list[int]](list)
        for number, (pattern, _) in enumerate(rows):
            if pattern.count("/") >= depth:
                below["/".join(pattern.split("/")[:depth])].append(number)
        joined = set[int]()
        for folder, numbers in sorted(below.items(), key=lambda item: -len(item[1])):
            if len(numbers) > 1 and len(rows) - len(joined) > ROWS_MAX:
                rows[numbers[0]] = f"{folder}/**", sum(rows[number][1] for number in numbers)
                joined.update(numbers[1:])
        rows = [row for number, row in enumerate(rows) if number not in joined]
    return tuple(rows)


def _by_folder(paths: Iterable[str]) -> list[tuple[str, list[str]]]:
    """Sort paths by the pattern under which their folder is shown. It is empty, or ends with a slash."""
    files: dict[str, list[str]] = defaultdict(list)
    for path in paths:
        files[posixpath.dirname(path)].append(path)
    found, waiting = [], [("", [(folder, folder) for folder in files])]
    while waiting:
        pattern, folders = waiting.pop()
        if here := [path for folder, rest in folders if not rest for path in files[folder]]:
            found.append((pattern, here))
        deeper = [(folder, *rest.partition("/")[::2]) for folder, rest in folders if rest]
        shown, children = _shown_names({name for _, name, _ in deeper}, lambda _: "*"), defaultdict(list)
        for folder, name, rest in deeper:
            children[f"{pattern}{shown[name]}/"].append((folder, rest))
        waiting += children.items()
    return sorted(found)


def _shown_names(names: Collection[str], joined: Callable[[str], str]) -> dict[str, str]:
    """Map sibling names to themselves, to the pattern of their series or, if that leaves too many, to `joined`."""
    series = {name: _NUMBER.sub("*", glob.escape(name)) for name in names}
    sizes = Counter(series.values())
    shown = {
        name: item if sizes[item] > FOLDERS_NAMED_MAX else glob.escape(name) for name, item in series.items()
    }
    return shown if len(set(shown.values())) <= SIBLINGS_NAMED_MAX else {name: joined(name) for name in names}
