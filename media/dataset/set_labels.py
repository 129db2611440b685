"""Answers which labels each image of a data set has, for every loader, filter and selection.

The answer is the author's labels or an error. A table named `metadata` outranks the others, as it does in Hugging
Face's `datasets`. Tables of equal rank are joined, and must agree.

Source: ``docs/formats.md``, section "Label tables".
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from facechain.media.files.file_columns import is_metadata_table
from facechain.media.files.label_csv import is_image_name
from facechain.media.files.listed_paths import paths_matching, with_folders
from facechain.system.errors import FileRejected
from facechain.system.files.text_tables import (
    column_key,
    is_missing,
    of_one_type,
    shows_decimal_commas,
    typed_column,
)

from .label_sources import LabelSource, SourceReader, SourceRow, may_be_table
from .label_tables import SIDECARS, SPLIT

CLASS: Final = "label"
"""The column in which `datasets` gives an image's class folder."""

_IN_SPLIT: Final = re.compile(rf"(^|[-._ 0-9/]){SPLIT}([-._ 0-9][^/]*)?/")
"""Matches the paths that `datasets` puts into a split because of a folder's name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetLabels:
    """The labels of a data set. All values of a column have one type: bool, int, float, str, list or dict."""

    columns: tuple[str, ...] = ()
    rows: Mapping[str, Mapping[str, object]] = field(default_factory=dict)
    """The labels of each image that has a row, by its path and in the order of the tables. A gap is absent or None."""
    classes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """For each column whose values are the names of classes, all names in the order in which `datasets` numbers them."""


def read_set_labels(
    images: Sequence[str],
    files: Collection[str],
    read: Callable[[str], bytes],
    *,
    tables: Sequence[str] | None = None,
    wanted: Collection[str] | None = None,
    folder: Path | None = None,
) -> SetLabels:
    """Return the labels of a data set's images, from its tables, its JSON files and its class folders.

    Args:
        images: the paths of all images of the set, including removed ones, so that every reader gets the same types.
        files: the paths of all files of the set, including the images.
        read: returns a file's content. It raises FileNotFoundError for a file that is gone, and FileRejected for one
            that it will not read.
        tables: the paths or patterns of the tables to use, all with equal rank. By default, they are found.
        wanted: the images whose labels are needed, if not all. A fault that concerns only others is ignored.
        folder: where the set lies, for tables with absolute paths.

    Raises:
        FileRejected: a table that is needed cannot be used, or two rows disagree.
        MissingPackageError: a Parquet table is needed, and `pyarrow` is not installed.
    """
    reader, every = SourceReader(images, files, read, folder), _Images(images)
    needed = every if wanted is None else _Images(wanted)
    if tables is None:
        sources = _ranked(reader, sorted(filter(may_be_table, files)), every, needed)
    else:
        sources = [
            reader.sidecars() if name == SIDECARS else reader.table(name, is_chosen=True)
            for name in _chosen(tables, files)
        ]
    has_labels = any(source.rows for source in sources)
    for source in sources:
        if source.fault is None or (source.is_doubtful and has_labels and tables is None):
            continue
        if needed.are_in_reach(source, every):
            raise source.fault
    sources = [source for source in sources if source.rows and source.fault is None]
    columns, classes = _unify(sources)
    rows = _joined(sources, needed.paths)
    is_by_folder = not any(is_metadata_table(source.table.name) for source in sources)
    if is_by_folder and CLASS not in map(column_key, columns) and (found := _class_folders(images, files)):
        classes[CLASS], in_classes = found
        columns.append(CLASS)
        rows |= {
            image: {**rows.get(image, {}), CLASS: _folder_name(image)}
            for image in in_classes
            if image in needed.paths
        }
    return SetLabels(columns=tuple(columns), rows=rows, classes=classes)


class _Images:
    """Some of a set's images."""

    def __init__(self, paths: Iterable[str]) -> None:
        self.paths = frozenset(paths)

    @cached_property
    def folders(self) -> frozenset[str]:
        return frozenset(with_folders(set(map(posixpath.dirname, self.paths))))

    def are_in_reach(self, source: LabelSource, every: _Images) -> bool:
        """Return whether a table may be about any of these images. It is about its own folder, if that has images."""
        folder = posixpath.dirname(source.table.name)
        return folder in self.folders if folder and folder in every.folders else bool(self.paths)


def _ranked(reader: SourceReader, names: Sequence[str], every: _Images, needed: _Images) -> list[LabelSource]:
    """Return the metadata tables, and each other source that is about none of the images that those list.

    Mixing the two for one image or one folder would fill the gaps in the author's column with somebody's guesses.
    """
    sources = [reader.table(name) for name in names if is_metadata_table(name)]
    listed = _Images(image for source in sources for image, _ in source.rows)
    if needed.paths <= listed.paths:
        return sources
    for source in (*(reader.table(name) for name in names if not is_metadata_table(name)), reader.sidecars()):
        if source.rows:
            is_outranked = any(image in listed.paths for image, _ in source.rows)
        else:
            is_outranked = listed.are_in_reach(source, every)
        if not is_outranked:
            sources.append(source)
    return sources


def _chosen(tables: Sequence[str], files: Collection[str]) -> list[str]:
    """Expand the caller's patterns. A name that matches none of the set's tables may be a file of the caller's own."""
    names: list[str] = []
    for name in tables:
        is_exact = name in files or name == SIDECARS
        names += [name] if is_exact else sorted(paths_matching(filter(may_be_table, files), name)) or [name]
    return list(dict.fromkeys(names))


def _unify(sources: Sequence[LabelSource]) -> tuple[list[str], dict[str, Sequence[str]]]:
    """Give each column one name and one type in all rows. Return the columns, and the classes of those that have any."""
    spellings: dict[str, str] = {}
    columns: dict[str, None] = {}
    classes: defaultdict[str, dict[str, None]] = defaultdict(dict)
    # The rows that have each column, apart for the tables whose cells are all text.
    texts, typed = (defaultdict[str, list[dict[str, object]]](list) for _ in range(2))
    for source in sources:
        having = defaultdict[str, list[dict[str, object]]](list)
        for values in {id(row): row.values for _, row in source.rows}.values():
            for name in values:
                having[name].append(values)
        taken = set(having)
        for name, rows in having.items():
            first = spellings.setdefault(column_key(name), name)
            column = name if first in taken else first
            taken.add(column)
            for values in rows if column != name else ():
                values[column] = values.pop(name)
            columns[column] = None
            (texts if source.table.is_text else typed)[column] += rows
            if name in source.classes:
                classes[column] |= dict.fromkeys(map(str, source.classes[name]))
                for values in rows:  # `datasets` writes -1 for an image without a class
                    values[column] = values[column] if isinstance(values[column], str) else None
    has_commas = shows_decimal_commas(str(row[column]) for column, rows in texts.items() for row in rows)
    for column in columns:
        _give_one_type(column, texts[column], typed[column], has_decimal_commas=has_commas)
    for column, names in classes.items():
        given = (row[column] for row in (*texts[column], *typed[column]))
        names.update((str(name), None) for name in given if name is not None)
    return list(columns), {column: tuple(names) for column, names in classes.items()}


def _give_one_type(
    column: str, texts: list[dict[str, object]], typed: list[dict[str, object]], *, has_decimal_commas: bool
) -> None:
    cells, given = [str(row[column]) for row in texts], [row[column] for row in typed]
    if given and all(map(is_missing, cells)) and not any(isinstance(value, str) for value in given):
        cells = [""] * len(cells)
    values = of_one_type(typed_column(cells, has_decimal_commas=has_decimal_commas) + given)
    if cells and any(
        isinstance(value, str) for value in values
    ):  # text keeps the author's spelling of a number
        values = [*(cell or None for cell in cells), *values[len(cells) :]]
    for row, value in zip((*texts, *typed), values, strict=True):
        row[column] = value


def _joined(sources: Sequence[LabelSource], images: Collection[str]) -> dict[str, Mapping[str, object]]:
    rows: defaultdict[str, list[SourceRow]] = defaultdict(list)
    for source in sources:
        for image, row in source.rows:
            if image in images:
                rows[image].append(row)
    return {image: own[0].values if len(own) == 1 else _agreed(image, own) for image, own in rows.items()}


def _agreed(image: str, rows: Sequence[SourceRow]) -> dict[str, object]:
    """Join the rows of one image. Raise FileRejected if two of them have different values in a column."""
    origins: dict[str, SourceRow] = {}
    for row in rows:
        for name, value in row.values.items():
            if value is not None and (earlier := origins.setdefault(name, row)).values[name] != value:
                raise FileRejected(
                    f"{earlier} and {row} disagree about {image}: its {name!r:.60} is "
                    f"{earlier.values[name]!r:.40} in one and {value!r:.40} in the other"
                )
    return {name: row.values[name] for name, row in origins.items()}


def _class_folders(images: Sequence[str], files: Iterable[str]) -> tuple[list[str], Sequence[str]] | None:
    """Return the classes and the images that are in them, if `datasets` would take the folders for classes.

    That needs several folders at the same depth. It counts attached images too, and ignores those outside the splits.
    """
    if len(depths := {image.count("/") for image in images}) > 1:
        images = list(filter(_IN_SPLIT.search, images))
        depths = {image.count("/") for image in images}
    own = set(map(_folder_name, images))
    if len(depths) != 1 or len(own) < 2 or all(re.fullmatch(SPLIT, name) for name in own):
        return None
    others = [path for path in files if path.count("/") in depths and is_image_name(path)]
    if all(map(_IN_SPLIT.search, images)):
        others = list(filter(_IN_SPLIT.search, others))
    return sorted(own.union(map(_folder_name, others))), images


def _folder_name(path: str) -> str:
    return posixpath.basename(posixpath.dirname(path))
