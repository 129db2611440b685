"""Match the rows of a label table to image files, although tables write paths in many ways.

Spelling, leading folders and the suffix may differ. If several rows match an image and disagree, none is
used.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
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
    rows = _PathEnds[Value]()
    for path, value in table.paths():
        if path not in ignored:
            row = comparable_path(path.removeprefix(table.folder))
            for spelling in {row, _without_suffix(row)}:
                rows.add(spelling, value)
    for number, path in enumerate(paths):
        if found[number] is None and (spelling := comparable_path(path)).startswith(folder):
            inside = spelling.removeprefix(folder)
            own = rows.unique_match(inside)
            found[number] = rows.unique_match(_without_suffix(inside)) if own is None else own


@dataclass(slots=True)
class _PathEnds[Value: Hashable]:
    """A tree of the rows' paths, read from the file's name upwards, so that a lookup never scans the rows."""

    longer: dict[str, _PathEnds[Value]] = field(default_factory=dict)
    ending: tuple[Value, ...] = ()
    """The values of the rows whose whole path leads here. Two are enough to show a disagreement."""
    passing: tuple[Value, ...] = ()
    """Likewise, of the rows whose path ends with the names that lead here."""

    def add(self, path: str, value: Value) -> None:
        end = self
        for name in reversed(path.split("/")):
            end = end.longer.get(name) or end.longer.setdefault(name, _PathEnds())
            end.passing = _with(end.passing, value)
        end.ending = _with(end.ending, value)

    def unique_match(self, path: str) -> Value | None:
        """Return the value of the rows whose path ends with `path`, or is an end of it. None if they disagree."""
        end, values = self, set[Value]()
        for name in reversed(path.split("/")):
            if name not in end.longer:
                break
            end = end.longer[name]
            values.update(end.ending)
        else:
            values.update(end.passing)
        return values.pop() if len(values) == 1 else None


def _with[Value](values: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
    return values if len(values) > 1 or value in values else (*values, value)


def _file_name(path: str) -> str:
    return path.rpartition("/")[2]


def _without_suffix(path: str) -> str:
    return re.sub(r"\.[^./]*$", "", path)
