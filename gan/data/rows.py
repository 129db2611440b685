"""Which picture a row of a table speaks of, although people write paths in many ways.

Owns the comparison of paths: another spelling, another folder, another ending. Where rows disagree, none counts.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from ...media.files.file_names import same_name

Value = TypeVar("Value", bound=Hashable)

FILE_COLUMNS: Final = ("file", "filename", "file_name", "file name", "path", "image", "image_id")
"""What people call the column that names a picture."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rows(Generic[Value]):
    """What one table says of files.

    Attributes:
        folder: where the table lies, "" or with a final slash.
        values: what it says, by the file as its row names it.
    """

    folder: str
    values: Mapping[str, Value]

    def paths(self) -> Iterator[tuple[str, Value]]:
        """Every named file from the root of the data set, and what is said of it."""
        return ((self.folder + file, value) for file, value in self.values.items())


def fill_gaps(table: Rows[Value], paths: Sequence[str], found: list[Value | None]) -> None:
    """Find what a table says of the pictures for which `found` has None, from rows that name no file exactly.

    A table speaks of what lies beside and below it; one that has nothing there speaks of the whole data set.
    """
    present = set(paths)
    spelled = set(map(same_name, paths))
    is_beside = any(same_name(path) in spelled for path, _ in table.paths())
    folder = same_name(table.folder) + "/" if table.folder and is_beside else ""
    rows: dict[str, list[tuple[str, Value]]] = defaultdict(list)
    for path, value in table.paths():
        if path not in present:
            row = same_name(path.removeprefix(table.folder))
            for spelling in {row, _without_ending(row)}:
                rows[_last(spelling)].append((spelling, value))
    for number, path in enumerate(paths):
        spelling = same_name(path)
        if found[number] is None and spelling.startswith(folder):
            inside = spelling.removeprefix(folder)
            own = _only_one(rows, inside)
            found[number] = _only_one(rows, _without_ending(inside)) if own is None else own


def _only_one(rows: Mapping[str, list[tuple[str, Value]]], path: str) -> Value | None:
    """What the rows say that end as `path` does, or the other way round; None when they disagree."""
    said = {
        value
        for row, value in rows.get(_last(path), ())
        if f"/{path}".endswith(f"/{row}") or f"/{row}".endswith(f"/{path}")
    }
    return said.pop() if len(said) == 1 else None


def _last(path: str) -> str:
    return path.rpartition("/")[2]


def _without_ending(path: str) -> str:
    return re.sub(r"\.[^./]*$", "", path)
