"""Reads the tables of labels in a data set, and ties their rows to its image files.

A table is JSON Lines, CSV, Parquet or Arrow, with a column that names each row's file. The JSON file beside an image,
as in a WebDataset, counts as a table of one row.
"""

import io
import json
import posixpath
import re
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.media.files.file_columns import LABEL_TABLE_NAME, file_column
from facechain.media.files.label_csv import has_row_names
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import LEADS_OUT
from facechain.system.files.text_decoding import UndecodableText, decode_file, decode_text
from facechain.system.files.text_tables import CsvTable, column_key, json_rows, plain_cell, read_csv

from .inexact_names import InexactNames, split_image_suffix
from .table import FILE_NAME

_JSON_SUFFIXES: Final = (".jsonl", ".ndjson")
TABLE_SUFFIXES: Final = (*_JSON_SUFFIXES, ".csv", ".tsv")

SIDECARS: Final = "*.json"
"""How an answer names all JSON files beside images."""

LOADER_TABLES: Final = frozenset({"metadata.jsonl", "metadata.csv", "metadata.parquet"})
"""The tables that `datasets` reads together with image files."""
FILE_KEY: Final = re.compile(r"(.*_)?file_names?", re.DOTALL)
"""Matches the columns whose values `datasets` opens as files."""

SPLIT: Final = "(train|training|validation|valid|dev|val|test|testing|eval|evaluation)"
"""The names by which `datasets` knows a split."""
_SPLIT_FOLDER: Final = re.compile(rf"(?:^|[/\\]){SPLIT}(?=[/\\])")
_DEPTH_MAX: Final = 16
"""Number of names at the end of a path that are tried as an image's path."""

_Row = tuple[Mapping[str, object] | None, str | None]
"""A row's values with its JSON if that is at hand, or None with the reason why a line is no row."""


@dataclass(slots=True, kw_only=True, eq=False)
class LabelTable:
    """A table of labels."""

    name: str
    """Its path in the data set."""
    columns: dict[str, None] = field(default_factory=dict)
    """The names of its labels, in order."""
    is_text: bool = False
    """Whether every value is text, as in CSV, whatever it stands for."""
    has_row_names: bool = False
    """Whether each row begins with a name from R, which may look like an image's name without its suffix."""
    is_sidecar: bool = False
    """Whether it is the JSON file beside an image."""
    holds_images: bool = False
    """Whether the images are in its rows."""
    has_structures: bool = False
    """Whether labels may also be the fields of a structure, as in Parquet and in the JSON file beside an image."""

    @property
    def shown_name(self) -> str:
        """Its name in an answer, where one pattern stands for all JSON files beside images."""
        return SIDECARS if self.is_sidecar else self.name

    @property
    def is_loaded(self) -> bool:
        """Whether `datasets` would open the files that the table names."""
        return posixpath.basename(self.name) in LOADER_TABLES


@dataclass(frozen=True, slots=True)
class LabelRow:
    """The labels of one image in one table. Many rows are kept at once, so they stay JSON until they are compared."""

    table: LabelTable
    content: str | Mapping[str, object]

    def values(self) -> dict[str, object]:
        """Return a value for each column of the table."""
        content = parse_json(self.content) if isinstance(self.content, str) else self.content
        return {name: content.get(name) for name in self.table.columns}

    def labels(self, known: Collection[str]) -> Mapping[str, object]:
        """Return a value for each column of the table, under the name of the `known` label that its heading spells.

        The fields of a structure that is no known label are columns.
        """
        values = self.values()
        if not self.table.has_structures:
            lacking = {column_key(name): name for name in known if name not in values}
            if not lacking:
                return values
            return {
                name if name in known else lacking.pop(column_key(name), name): cell
                for name, cell in values.items()
            }
        flat: dict[str, object] = {}
        waiting = deque(values.items())
        while waiting:
            name, value = waiting.popleft()
            if name in known or not (structures := list(_structures(value))):
                flat.setdefault(name, value)
            else:
                waiting += (item for structure in structures for item in structure.items())
        return flat


def is_json_lines(path: str) -> bool:
    """Return whether a text table is read as JSON Lines, and not as CSV."""
    return path.lower().removesuffix(".txt").endswith(_JSON_SUFFIXES)


def is_text_table(path: str) -> bool:
    """Return whether a file is read as CSV or JSON Lines. Excel's "Unicode Text" is, under a name such as `labels.txt`."""
    name = posixpath.basename(path).lower()
    return name.endswith(TABLE_SUFFIXES) or LABEL_TABLE_NAME.fullmatch(name) is not None


class LabelTables:
    """The rows of a data set's tables, by the image files that they name."""

    def __init__(
        self,
        images: Iterable[str],
        files: Collection[str] = (),
        folder: Path | None = None,
        *,
        is_batch: bool = False,
    ) -> None:
        """`images` has the paths of the visible image files, and `files` those of all files, which are in `folder`.

        In a batch folder, facechain has numbered the images. A number in an author's table may mean another image,
        so with `is_batch`, a row must have the file's exact name.
        """
        self._is_batch = is_batch
        roots = () if folder is None else (folder.absolute(), folder.resolve())
        self._roots = {f"{root.as_posix()}/" for root in roots}
        self._files = files
        self._images = frozenset(images)
        self._by_base_name: dict[str, str | None] | None = None
        self._rows: defaultdict[str, list[LabelRow]] = defaultdict(list)
        self.tables: list[LabelTable] = []
        self._untied: defaultdict[str, list[LabelRow]] = defaultdict(list)
        self.leading_out: list[tuple[str, str]] = []
        """Each table that makes `datasets` open something else than an image of the data set, with that path."""
        self.unusable: dict[str, str] = {}
        """Why a table cannot be compared, by its path."""
        self.partly_compared: set[str] = set()
        """The tables in which a comparison has passed over a label, because its cell has another kind of value."""
        self.undecodable: dict[str, UndecodableText] = {}
        """The tables that label these images and are in an unknown encoding. Tables of other files are not listed."""
        self._undecoded: dict[str, tuple[str, UndecodableText]] = {}
        """The table in an unknown encoding that names a path with this `_ascii_outline`, with its error."""

    def __bool__(self) -> bool:
        """Whether any row is tied to an image."""
        return any(self._rows.values())

    @property
    def untied(self) -> Iterator[tuple[str, LabelRow]]:
        """The rows that name no image file that is there, each with the path to which it leads."""
        return ((path, row) for path, rows in self._untied.items() for row in rows)

    def take_over(self, outer: LabelTables, prefix: str) -> None:
        """Take those rows of the tables around this folder, whose path is `prefix`, that name its images."""
        for image in self._images if outer._untied else ():
            self._rows[image] += outer._untied.pop(prefix + image, ())
        for image in self._images if outer._undecoded else ():
            if (found := outer._undecoded.get(_ascii_outline(prefix + image))) is not None:
                outer.undecodable.setdefault(*found)

    def rows_of(self, image: str) -> list[LabelRow]:
        """Return the rows that name an image file."""
        return self._rows.get(image, [])

    def is_image(self, path: str) -> bool:
        return path in self._images

    def add_text(self, name: str, data: bytes) -> None:
        """Add a table in JSON Lines or CSV."""
        table = LabelTable(name=name, is_text=not is_json_lines(name))
        read = _csv_rows if table.is_text else _json_rows
        table.has_row_names = table.is_text and _has_row_names(name, data)
        try:
            self.add(table, read(name, data, "strict"))
        except UndecodableText as error:
            with suppress(FileRejected):
                self._note_undecodable(table, read(name, data, "replace"), error)

    def _note_undecodable(self, table: LabelTable, rows: Iterable[_Row], error: UndecodableText) -> None:
        """Tell from the legible part of a table whether it is about these images. None of its labels are used."""
        for values, _ in rows:
            if values is None or (column := _file_column_of(values)) is None:
                continue
            path = str(values[column])
            if (self._is_batch and table.is_loaded) or self.may_name_image(table, path):
                self.undecodable[table.name] = error
                return
            if table.is_loaded:
                self.leading_out += ((table.name, other) for other in self._other_files(table, values))
            self._undecoded[_ascii_outline(self._place(table, path))] = (table.name, error)

    def may_name_image(self, table: LabelTable, path: str) -> bool:
        """Return whether a path, whose characters beyond ASCII are garbled, may be that of an image."""
        if self._find(table, path) or self._by_name(path) or self._by_inexact_name(table, path):
            return True
        # In Shift JIS and Big5, the second byte of a character may be a backslash.
        spellings = () if path.isascii() else (path, path.replace("\ufffd\\", "\ufffd"))
        takes_any_suffix = LABEL_TABLE_NAME.fullmatch(posixpath.basename(table.name).lower())
        for stem, suffix in map(_name_outline, spellings):
            if (suffixes := self._outlines.get(stem)) and (takes_any_suffix or suffix in {"", *suffixes}):
                return True
        return False

    @cached_property
    def _outlines(self) -> dict[str, set[str]]:
        found: dict[str, set[str]] = {}
        for stem, suffix in map(_name_outline, self._images):
            found.setdefault(stem, set()).add(suffix)
        return found

    def add(self, table: LabelTable, rows: Iterable[_Row]) -> None:
        """Add a table's rows. A malformed row does not hide the others. Raises UndecodableText."""
        found: list[tuple[str, LabelRow]] = []
        try:
            for number, (values, line) in enumerate(rows, 1):
                if values is None:
                    self.unusable.setdefault(table.name, str(line))
                    continue
                if table.is_loaded:
                    self.leading_out += ((table.name, path) for path in self._other_files(table, values))
                if (column := _file_column_of(values)) is None:
                    self.unusable.setdefault(table.name, f"row {number} of {table.name} has no {FILE_NAME}")
                    continue
                table.columns.update(dict.fromkeys(name for name in values if name != column))
                found.append((str(values[column]), LabelRow(table, line or json.dumps(values, default=str))))
        except FileRejected as error:
            self.unusable[table.name] = error.message
            if isinstance(error, UndecodableText):
                raise
        if found or table.name not in self.unusable:
            self.tables.append(table)
        self._tie(table, found)

    def _tie(self, table: LabelTable, rows: Iterable[tuple[str, LabelRow]]) -> None:
        """Tie rows to the images that they name. An inexact name counts only if the table has no other for its image."""
        names: defaultdict[str, set[str]] = defaultdict(set)
        inexact: list[tuple[str | None, str, LabelRow]] = []
        for path, row in rows:
            place = self._find(table, path, self._files) or self._place(table, path)
            if place in self._files and place not in self._images:
                # The row is about a hidden or unknown file, and says nothing about an image of the same name.
                self.leading_out += [(table.name, path)] if table.is_loaded else []
                self._untied[place].append(row)
            elif (image := self._find(table, path) or self._by_name(path)) is not None:
                self._rows[image].append(row)
            else:
                if (image := self._by_inexact_name(table, path)) is not None:
                    names[image].add(place)
                inexact.append((image, place, row))
        single = {
            image
            for image, places in names.items()
            if len(places) == 1 and not any(row.table is table for row in self.rows_of(image)[-1:])
        }
        for image, place, row in inexact:
            (self._rows[image] if image in single else self._untied[place]).append(row)

    def files_named(self, table: LabelTable, paths: Sequence[str]) -> list[str | None]:
        """Return the file that each path of a table names, or None. This is for a loader, and guesses less than an audit.

        An inexact path counts only if the table has no other for its image.
        """
        folder = posixpath.dirname(table.name)
        prefix = f"{folder}/" if folder else ""
        exact = [
            place if (place := prefix + path) in self._files else self._exactly(table, path) for path in paths
        ]
        taken = set(exact) - {None}
        is_moved = (
            not taken and LABEL_TABLE_NAME.fullmatch(posixpath.basename(table.name).lower()) is not None
        )
        guesses = {
            path: self._by_inexact_name(table, path)
            or self._by_end(table, path)
            or (self._by_name_in_reach(table, path) if is_moved else None)
            for path, file in zip(paths, exact, strict=True)
            if file is None
        }
        counts = Counter([*taken, *guesses.values()])
        return [
            file or (guesses[path] if counts[guesses[path]] == 1 else None)
            for path, file in zip(paths, exact, strict=True)
        ]

    def is_ambiguous(self, table: LabelTable, path: str) -> bool:
        """Return whether a path in a table is a bare name that several images have."""
        return self._inexact_names.is_ambiguous(table.name, path)

    def _exactly(self, table: LabelTable, path: str) -> str | None:
        """A bare name that is missing beside its table does not mean a file at the top, if images lie beside it."""
        file = self._find(table, path, self._files)
        is_bare = file is not None and "/" not in file and file != self._place(table, path)
        return None if is_bare and self._inexact_names.scope(table.name) else file

    def _by_end(self, table: LabelTable, path: str) -> str | None:
        """Return the image to which the end of a path leads, as when the path is that on the author's computer."""
        scope, names = self._inexact_names.scope(table.name), path.replace("\\", "/").split("/")[-_DEPTH_MAX:]
        ends = (scope + "/".join(names[at:]) for at in range(len(names) - 1))
        return next(filter(self._images.__contains__, ends), None)

    def _by_name_in_reach(self, table: LabelTable, path: str) -> str | None:
        """The images of two splits often have the same names, so a row never moves to another split."""
        image = self._by_name(path)
        if not image or not image.startswith(self._inexact_names.scope(table.name)):
            return None
        named, own = (_SPLIT_FOLDER.findall(name.lower()) for name in (path, image))
        return None if named and own and named[-1] != own[-1] else image

    def _place(self, table: LabelTable, path: str) -> str:
        """Return where a path in a table leads, relative to the data set. An absolute path may lead into it too."""
        place = posixpath.normpath(posixpath.join(posixpath.dirname(table.name), path.replace("\\", "/")))
        return next((place.removeprefix(root) for root in self._roots if place.startswith(root)), place)

    def _leads_out(self, table: LabelTable, path: str) -> bool:
        return "://" in path or "::" in path or LEADS_OUT.search(self._place(table, path)) is not None

    def _find(self, table: LabelTable, path: str, among: Container[str] | None = None) -> str | None:
        """Return the image, or the file `among` others, to which a path leads from the table or from the top."""
        places = (self._place(table, path), posixpath.normpath(path.replace("\\", "/")))
        return next(filter((self._images if among is None else among).__contains__, places), None)

    def _by_name(self, path: str) -> str | None:
        """Return the only image with the last name of `path`, as after images were moved and their table was not."""
        if self._by_base_name is None:
            self._by_base_name = {}
            for image in self._images:
                name = _base_name(image)
                self._by_base_name[name] = None if name in self._by_base_name else image
        return self._by_base_name.get(_base_name(path))

    def _by_inexact_name(self, table: LabelTable, path: str) -> str | None:
        image = None if self._is_batch or table.has_row_names else self._inexact_names.find(table.name, path)
        return image if image in self._images else None

    @cached_property
    def _inexact_names(self) -> InexactNames:
        return InexactNames(self._images, self._files)

    def _other_files(
        self, table: LabelTable, values: Mapping[str, object], *, is_row: bool = True
    ) -> Iterator[str]:
        """Yield the paths in a row that lead out of the data set, or that are further files and no images of it."""
        for name, value in values.items():
            if isinstance(value, str | list) and "file_name" in name and FILE_KEY.fullmatch(name):
                for path in map(str, value if isinstance(value, list) else [value]):
                    is_own = is_row and name == FILE_NAME
                    is_other = self._place(table, path) in self._files and not self._find(table, path)
                    if self._leads_out(table, path) or (is_other and not is_own):
                        yield path
            elif isinstance(value, dict | list):
                for inner in _structures(value):
                    yield from self._other_files(table, inner, is_row=False)


def sidecar_names(image: str) -> tuple[str, ...]:
    """Return the names that the JSON file beside an image may have. WebDataset cuts a name at its first dot."""
    folder, slash, name = image.rpartition("/")
    stems = dict.fromkeys((name.rpartition(".")[0], name.partition(".")[0], name))
    return tuple(f"{folder}{slash}{stem}.json" for stem in stems)


def read_sidecar(name: str, data: bytes) -> LabelRow:
    """Return the labels in the JSON file beside an image. Raise FileRejected unless it has an object.

    The error is UndecodableText if only the encoding is wrong.
    """
    try:
        content = parse_json(decode_text(data, "replace"))
    except ValueError, RecursionError:
        content = None
    if not isinstance(content, dict):
        raise FileRejected(f"{name} is not a JSON object")
    decode_file(name, data)
    columns = dict.fromkeys(column for column in content if column != FILE_NAME)
    return LabelRow(LabelTable(name=name, columns=columns, is_sidecar=True, has_structures=True), content)


def _structures(value: object) -> Iterator[Mapping[str, object]]:
    waiting = [value]
    while waiting:
        if isinstance(item := waiting.pop(), dict):
            yield item
        elif isinstance(item, list):
            waiting += item


def _ascii_outline(path: str) -> str:
    """Return what is left of each name in a path in any code page: its ASCII beginning, and its suffix."""
    return re.sub(r"[^\x00-\x7f](?:[^/]*[^\x00-\x7f])?[^./]*", "?", plain_cell(path))


def _name_outline(path: str) -> tuple[str, str]:
    """Return the outline of a path's last name in lower case, and apart from it an image's suffix."""
    return split_image_suffix(_ascii_outline(_base_name(path)))


def _base_name(path: str) -> str:
    """Return the last name of a path. Its accents and spaces may be encoded differently in a table and on a disk."""
    return plain_cell(posixpath.basename(path.replace("\\", "/")))


def _file_column_of(values: Mapping[str, object]) -> str | None:
    return file_column([name for name, value in values.items() if isinstance(value, str)])


def _json_rows(name: str, data: bytes, errors: str) -> Iterator[_Row]:
    text = decode_file(name, data) if errors == "strict" else decode_text(data, errors)
    for number, line, row in json_rows(text):
        yield row, f"line {number} of {name} is not a JSON object with a {FILE_NAME}" if row is None else line


def _csv_rows(name: str, data: bytes, errors: str) -> Iterator[_Row]:
    table = _open_csv(name, data, errors)
    names = column_names(table.headings)
    for _, cells in table.rows:
        yield {key: cell.strip() for key, cell in zip(names, cells, strict=False) if key}, None


def _open_csv(name: str, data: bytes, errors: str) -> CsvTable:
    table = read_csv(
        name, lambda: io.BytesIO(data), lambda names: bool(file_column(names)), strict=False, errors=errors
    )
    if table is None:
        raise FileRejected(f"it has no {FILE_NAME} column")
    return table


def _has_row_names(name: str, data: bytes) -> bool:
    with suppress(FileRejected):
        table = _open_csv(name, data, "replace")
        return has_row_names(table, table.rows)
    return False


def column_names(headings: Iterable[str]) -> list[str]:
    """Return the name of each column of a CSV table. A second column of the same name must not hide the first."""
    names: list[str] = []
    seen: set[str] = set()
    for at, key in enumerate(map(column_key, headings)):
        if key == FILE_NAME and key in seen:
            raise FileRejected(f"it has more than one {FILE_NAME} column")
        names.append(f"{key}_{at}" if key and key in seen else key)
        seen.add(key)
    return names
