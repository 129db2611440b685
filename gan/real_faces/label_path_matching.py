"""Match the rows of a label table to image files, although tables write paths in many ways.

Spelling, leading folders and the suffix may differ. If several rows match an image and disagree, none is
used.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from facechain.system.files.file_names import comparable_path

PERSON_COLUMNS: Final = ("identity", "person", "person_id", "subject")


@dataclass(frozen=True, slots=True, kw_only=True)
class TableValues[Value: Hashable]:
    """The values that one label table assigns to files.

    Attributes:
        folder: the table's folder, either "" or ending in a slash.
        values: each row's value, by the file name as the row writes it.
    """

    folder: str
    values: Mapping[str, Value]

    def paths(self) -> Iterator[tuple[str, Value]]:
        """Yield each row's file path, relative to the data set's root, with its value."""
        return ((self.folder + file, value) for file, value in self.values.items())


def values_by_file[Value: Hashable](
    table: str,
    rows: Iterable[tuple[int, str, Value]],
    *,
    what: str,
    key: Callable[[Value], object] = lambda value: value,
) -> tuple[dict[str, Value], list[str]]:
    """Return the last value that a table gives each file, and a remark for the user if rows contradict each other.

    Each of the `rows` has a line number, a file name and a value. `what` says in the remark what the values are, and
    two values agree if they have the same `key`.
    """
    values: dict[str, Value] = {}
    disputed = []
    for line, file, value in rows:
        if file in values and key(values[file]) != key(value):
            disputed.append(line)
        values[file] = value
    if not disputed:
        return values, []
    remark = (
        f"in {len(disputed):,} of its rows, starting at line {disputed[0]}, {table} lists an image again with a "
        f"different {what}; the last row for each image is used"
    )
    return values, [remark]


def match_tables[Value: Hashable](
    tables: Sequence[TableValues[Value]], paths: Sequence[str]
) -> list[Value | None]:
    """Return the label that the tables give each image in `paths`, or None if they give it none.

    A row with the image's exact path comes first, and of several such rows the one in the last table.
    """
    found = _exact_matches(tables, paths)
    for table in tables:
        if None in found:
            fill_gaps(table, paths, found)
    return found


def match_each_alone[Value: Hashable](
    tables: Sequence[TableValues[Value]], paths: Sequence[str]
) -> list[Value | None]:
    """Return the label that the tables give each path, or None. One path's result never depends on the other paths.

    A row with the exact path is preferred. Next comes a row with a similar path from a table in one of the
    image's parent folders, and last such a row from any table.
    """
    found = _exact_matches(tables, paths)
    for table, folder in [*((table, table.folder) for table in tables), *((table, "") for table in tables)]:
        if None in found:
            _fill_from_rows(table, folder, paths, found, ignored=set())
    return found


def names_any(table: TableValues[str], paths: Sequence[str]) -> bool:
    """Return whether a table has a row for any image in `paths`."""
    found = _exact_matches([table], paths)
    if not any(found):
        fill_gaps(table, paths, found)
    return any(found)


def _exact_matches[Value: Hashable](
    tables: Sequence[TableValues[Value]], paths: Sequence[str]
) -> list[Value | None]:
    by_path = {path: value for table in tables for path, value in table.paths()}
    return [by_path.get(path, by_path.get(_file_name(path))) for path in paths]


def fill_gaps[Value: Hashable](
    table: TableValues[Value], paths: Sequence[str], found: list[Value | None]
) -> None:
    """Fill in missing labels from table rows whose file path matches an image's path only approximately.

    `found` has one label or None for each of `paths`, and is changed in place. A table applies to its own
    folder and the subfolders. If it names no file there, it applies to the whole data set.
    """
    spelled = set(map(comparable_path, paths))
    is_beside = any(comparable_path(path) in spelled for path, _ in table.paths())
    _fill_from_rows(table, table.folder if is_beside else "", paths, found, ignored=set(paths))


def _fill_from_rows[Value: Hashable](
    table: TableValues[Value],
    folder: str,
    paths: Sequence[str],
    found: list[Value | None],
    *,
    ignored: set[str],
) -> None:
    """Replace each None in `found` with the label of a `table` row that approximately matches that image's path.

    `found` has one entry for each of `paths`. Only images under `folder` are considered, and rows whose paths
    are in `ignored` are not used.
    """
    folder = comparable_path(folder) + "/" if folder else ""
    rows: dict[str, list[tuple[str, Value]]] = defaultdict(list)
    for path, value in table.paths():
        if path not in ignored:
            row = comparable_path(path.removeprefix(table.folder))
            for spelling in {row, _without_suffix(row)}:
                rows[_file_name(spelling)].append((spelling, value))
    for number, path in enumerate(paths):
        spelling = comparable_path(path)
        if found[number] is None and spelling.startswith(folder):
            inside = spelling.removeprefix(folder)
            own = _unique_match(rows, inside)
            found[number] = _unique_match(rows, _without_suffix(inside)) if own is None else own


def _unique_match[Value: Hashable](rows: Mapping[str, list[tuple[str, Value]]], path: str) -> Value | None:
    """Look up the label of the image at `path` in table rows that are grouped by file name.

    A row matches if one of the two paths ends with the other. Returns None if no row matches, or if the
    matching rows disagree.
    """
    values = {
        value
        for row, value in rows.get(_file_name(path), ())
        if f"/{path}".endswith(f"/{row}") or f"/{row}".endswith(f"/{path}")
    }
    return values.pop() if len(values) == 1 else None


def _file_name(path: str) -> str:
    return path.rpartition("/")[2]


def _without_suffix(path: str) -> str:
    return re.sub(r"\.[^./]*$", "", path)
