"""Compares a data set's tables with the labels that follow from the chain, and with the registered digest."""

import asyncio
import posixpath
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain, filterfalse, islice, product
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.chain_labels import PartLabels
from facechain.media.dataset.label_digest import LabelHashes
from facechain.media.dataset.label_values import (
    are_truth_values,
    is_in_terms_of,
    is_of_same_kind,
    is_same_value,
    json_readings,
    may_replace,
)
from facechain.media.dataset.layout import HASHES_FILE, METADATA_FILE, PUBLISHED_LABELS_FILE
from facechain.media.dataset.people import PERSON_ID
from facechain.media.dataset.published_labels import FILE_BYTES_MAX, PublishedLabels
from facechain.media.dataset.table import CLUSTER, TABLE_BYTES_MAX
from facechain.media.files.image_finder import join_names
from facechain.system.errors import FileRejected
from facechain.system.files.text_tables import column_key

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Record
    from facechain.media.dataset.label_tables import LabelRow, LabelTable
    from facechain.media.dataset.reader import Contents

CHANGES_NAMED: Final = 5
"""How many changed rows `LabelCheck.problems` describes one by one."""
DOWNLOAD_BYTES_MAX: Final = FILE_BYTES_MAX
"""Size limit of all published labels that one comparison gets from the node. They take ten times that in memory."""
COPIED_LABELS_MIN: Final = 3
"""With fewer labels, a user's own table can have all their names by chance."""
READINGS_MAX: Final = 256
"""CSV does not say whether a cell is a number or text. This many combinations are tried against a row's hash."""

_Column = tuple[str, str]
"""A label's name, and the name of a table that has a column of that name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelCheck:
    """The result of comparing a data set's tables with the chain."""

    checked: tuple[str, ...] = ()
    """The columns that were compared."""
    not_checked: tuple[str, ...] = ()
    """The columns about which the chain says nothing, such as those that a user added."""
    changed: Mapping[str, str] = field(default_factory=dict)
    """What differs in each changed row: by the image's name without its suffix or, outside a batch folder, its path."""
    problems: tuple[str, ...] = ()
    """Sentences about all that is wrong with the tables, the changed rows included."""
    is_missing: bool = False
    """Whether a batch folder has no table, although the batch has registered labels."""
    not_compared: tuple[str, ...] = ()
    """The tables of which some or all rows could not be tied to an image, and columns with other kinds of values."""
    tables: tuple[str, ...] = ()
    """The tables in which labels were compared. `*.json` stands for the JSON files beside the images."""
    undecodable: Mapping[str, str] = field(default_factory=dict)
    """Why each label table that is in an unknown encoding cannot be read, by its path. The result is *cannot tell*."""


@dataclass(slots=True, kw_only=True)
class Fit:
    """How the rows of an image compare with one of its registrations."""

    differences: str = ""
    """What differs, or "" if nothing does."""
    columns: dict[str, None] = field(default_factory=dict)
    checked: set[str] = field(default_factory=set)
    tables: set[str] = field(default_factory=set)
    """The tables in which labels were compared."""
    skipped: dict[_Column, str] = field(default_factory=dict)
    """The cells that have a label's name and a value of another kind, with what differs if their column is a copy."""
    partly_compared: set[str] = field(default_factory=set)
    """The tables in which such a cell is not empty."""
    agreeing: dict[_Column, bool] = field(default_factory=dict)
    """The cells that state their label, and whether they are also of its kind, which 1 for true is not."""
    obstacles: list[tuple[LabelTable, str]] = field(default_factory=list)
    """A sentence on each table that has registered labels which could not be compared."""

    def differ(self, text: str) -> None:
        """Add a difference, unless another table has the same."""
        if text not in self.differences:
            self.differences = f"{self.differences}; {text}" if self.differences else text


class _MixedColumns:
    """Tells a copy of a label with some replaced cells from a user's own column of the same name.

    One cell of another kind could be either, so this is decided when all rows have been compared.
    """

    def __init__(self) -> None:
        self._agreeing = Counter[_Column]()
        self._agreeing_in_kind: set[_Column] = set()
        self._differences: defaultdict[_Column, dict[str, str]] = defaultdict(dict)

    def add(self, image: str, fit: Fit) -> None:
        for column, is_of_kind in fit.agreeing.items():
            self._agreeing[column] += 1
            if is_of_kind:
                self._agreeing_in_kind.add(column)
        for column, difference in fit.skipped.items():
            differences = self._differences[column]
            if difference:
                differences[image] = difference

    def changed(self) -> dict[str, str]:
        """Return what differs in the replaced cells of the copies, by image."""
        copies = filter(self._is_changed_copy, self._differences)
        return {image: text for column in copies for image, text in self._differences[column].items()}

    def not_compared(self) -> list[str]:
        """Return the other columns that have cells of another kind, each with its table."""
        others = filterfalse(self._is_changed_copy, self._differences)
        return [f"{name:.40} in {table}" for name, table in others]

    def _is_changed_copy(self, column: _Column) -> bool:
        """A rating of 0 or 1 matches a truth value by chance, so such matches count only as a majority."""
        if not (replaced := len(self._differences[column])):
            return False
        return column in self._agreeing_in_kind or self._agreeing[column] > replaced


class LabelComparison:
    """Compares the rows of a data set's images with their registrations, and collects the findings."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._hashes: dict[str, LabelHashes | str] = {}
        self._published: dict[RecordedFile, PublishedLabels | str] = {}
        self._from_node: dict[RecordedFile, PublishedLabels] = {}
        self._asked: set[bytes] = set()
        self._asking = asyncio.Lock()
        self._columns = {
            name: None
            for table in contents.tables.tables
            if not table.has_structures
            for name in table.columns
        }
        self._checked: set[str] = set()
        self._tables: set[str] = set()
        self._mixed = _MixedColumns()
        self._changed: dict[str, str] = {}
        self.has_rows = False

    async def find_published(
        self, client: NodeApi | None, part_id: bytes, recorded: RecordedFile | None
    ) -> None:
        """Ask the node for a batch's published labels, if the data set has travelled without their file.

        They stay unchecked if the node does not send the registered file, or if it exceeds `DOWNLOAD_BYTES_MAX`.
        """
        if client is None or recorded is None:
            return
        async with self._asking:
            if part_id in self._asked or recorded in self._from_node:
                return
            self._asked.add(part_id)
            if recorded not in self._published:
                self._published[recorded] = await in_thread(self._read_published, recorded)
            total_bytes = sum(file.size_bytes for file in (recorded, *self._from_node))
            if isinstance(self._published[recorded], str) and total_bytes <= DOWNLOAD_BYTES_MAX:
                with suppress(ClientError, FileRejected):
                    data = await client.batch_labels(part_id)
                    self._from_node[recorded] = await in_thread(PublishedLabels.parse, data, recorded)

    def has_published(self, recorded: RecordedFile, found: LabelCheck) -> bool:
        """Return whether the data set has the published labels.

        It has them if it includes their file, or a table with all label columns that the node sent.
        """
        if recorded not in self._published:
            self._published[recorded] = self._read_published(recorded)
        if not isinstance(self._published[recorded], str):
            return True
        sent = self._from_node.get(recorded)
        return sent is not None and set(sent.columns) <= set(found.checked)

    def compare(
        self, rows: Sequence[LabelRow], part: PartLabels, record: Record, stem: str, *, from_node: bool = True
    ) -> Fit:
        """Compare an image's rows with a record. A column that a table lacks states nothing false.

        `from_node` says whether the labels that `find_published` has downloaded count too.
        """
        registered = part.of(record) if rows else {}
        published, lack = self._published_labels(part if rows else None, stem, from_node=from_node)
        fit, known = Fit(), {*registered, *published, *self._committed(part)}
        for row in rows:
            values = row.labels(known)
            fit.columns |= dict.fromkeys(values)
            self._compare_values(fit, row.table, values, registered, published)
            hashes = None if part.digest is None else self._hashes_for(part.digest, row.table)
            if isinstance(hashes, LabelHashes):
                fit.checked.update(hashes.columns)
                fit.tables.add(row.table.shown_name)
                if not _has_hash(hashes, stem, values, published, is_text=row.table.is_text):
                    fit.differ(f"a value among {join_names(hashes.columns)} is not the registered one")
            elif hashes is not None:
                hashed = (name for name in self._committed(part) if lack or name not in published)
                if stated := [name for name in hashed if name in values]:
                    where = " without a node" if lack and published else ""
                    text = f"the registered labels {join_names(stated)} cannot be compared{where}: {lack or hashes}"
                    fit.obstacles.append((row.table, text))
        return fit

    def _compare_values(
        self,
        fit: Fit,
        table: LabelTable,
        values: Mapping[str, object],
        registered: Mapping[str, object],
        published: Mapping[str, object],
    ) -> None:
        """Compare one row. A further table may use a label's name for something else, such as an angle in `yaw`."""
        labels = {**published, **registered}
        is_own = table.name == METADATA_FILE and self._contents.location is not None
        is_copy = _is_copy(values, labels)
        # Where a batch's own labels are expected, an unknown word is a false label.
        is_main = table.holds_images or (table.is_loaded and self._contents.location is not None)
        for name in filter(values.__contains__, labels):
            cell, label = values[name], labels[name]
            is_same = is_same_value(cell, label, ignores_case=name in registered)
            is_plausible = is_same or is_of_same_kind(cell, label)
            if is_own or (is_copy and (is_plausible or are_truth_values(cell, label))):
                is_comparable = True
            elif is_copy and is_main:  # only an angle is an accepted other form of a label there
                is_comparable = name != "yaw" or not (is_of_same_kind(cell, 0) or is_same_value(cell, None))
            elif name in registered:
                is_word = is_main and isinstance(label, str) and is_of_same_kind(cell, label)
                is_comparable = is_word or is_in_terms_of(cell, name, label)
            else:
                is_comparable = is_plausible
            column, is_registered = (name, table.shown_name), name in registered
            if not is_comparable:
                # Beside the words of a portrait's label, annotators use their own, such as `unknown`.
                is_replaced = not (is_registered and isinstance(label, str)) and may_replace(cell, label)
                difference = (
                    _difference(name, cell, label, is_registered=is_registered) if is_replaced else ""
                )
                fit.skipped[column] = fit.skipped.get(column) or difference  # an image may have several rows
                if not is_same_value(cell, None):
                    fit.partly_compared.add(table.name)
                continue
            fit.checked.add(name)
            fit.tables.add(table.shown_name)
            if not is_same:
                fit.differ(_difference(name, cell, label, is_registered=is_registered))
            elif label is not None:
                fit.agreeing[column] = is_of_same_kind(cell, label)

    def note(self, name: str, rows: Sequence[LabelRow], fit: Fit) -> None:
        """Count the result of `compare` for the image `name`."""
        self.has_rows |= bool(rows)
        self._checked |= fit.checked
        self._tables |= fit.tables
        self._mixed.add(name, fit)
        self._contents.tables.partly_compared.update(fit.partly_compared)
        self._columns |= fit.columns
        if fit.differences:
            self._changed.setdefault(name, fit.differences)

    def result(self, *, problems: Iterable[str], not_compared: Iterable[str], is_missing: bool) -> LabelCheck:
        """Return all findings, with further ones of the caller."""
        tables = self._contents.tables
        leading_out = [
            f"{table} points `datasets` to {path:.200}, which is not an image in this data set"
            for table, path in tables.leading_out[:CHANGES_NAMED]
        ]
        changed = self._mixed.changed() | self._changed
        respelled = set(map(column_key, self._checked))
        return LabelCheck(
            checked=tuple(name for name in self._columns if name in self._checked),
            not_checked=tuple(
                name
                for name in self._columns
                if name not in self._checked and column_key(name) not in respelled
            ),
            changed=changed,
            problems=(*problems, *leading_out, *self._other_class_names(), *_describe(changed)),
            is_missing=is_missing,
            not_compared=tuple(
                sorted({*not_compared, *tables.unusable, *tables.undecodable, *self._mixed.not_compared()})
            ),
            tables=tuple(sorted(self._tables)),
            undecodable={name: error.message for name, error in tables.undecodable.items()},
        )

    def _other_class_names(self) -> Iterator[str]:
        """Yield a sentence on each column whose classes are numbered differently in the shards of one table."""
        first: dict[tuple[str, str], tuple[str, list[object]]] = {}
        reported = set()
        for name, file in self._contents.columnar.items():
            for column, classes in file.classes.items():
                key = (posixpath.dirname(name), column)
                other, expected = first.setdefault(key, (name, classes))
                if classes != expected and key not in reported:
                    reported.add(key)
                    yield (
                        f"{other} and {name} have different class names for {column:.40}, so the same number means "
                        "different labels when the tables are loaded together; encode the column before you split the table"
                    )

    def _published_labels(
        self, part: PartLabels | None, stem: str, *, from_node: bool
    ) -> tuple[dict[str, object], str]:
        """Return an image's published labels, and why the data set's file of them is unusable. Most batches have neither."""
        if part is None or part.published is None:
            return {}, ""
        if part.published not in self._published:
            self._published[part.published] = self._read_published(part.published)
        own = self._published[part.published]
        sent = self._from_node.get(part.published) if from_node else None
        found, lack = (sent, own) if isinstance(own, str) else (own, "")
        return {} if found is None else dict.fromkeys(found.columns) | found.labels_of(stem), lack

    def _read_published(self, recorded: RecordedFile) -> PublishedLabels | str:
        reason = f"{PUBLISHED_LABELS_FILE} is missing"
        for name in self._contents.names:
            if posixpath.basename(name) == PUBLISHED_LABELS_FILE:
                try:
                    return PublishedLabels.parse(self._contents.read(name, FILE_BYTES_MAX + 1), recorded)
                except FileRejected as error:
                    reason = error.message
        return reason

    def _committed(self, part: PartLabels) -> Sequence[str]:
        hashes = self._hashes.get(part.digest or "")
        return hashes.columns if isinstance(hashes, LabelHashes) else part.committed

    def _hashes_for(self, digest: str, table: LabelTable) -> LabelHashes | str:
        """Return the hashes of the author's labels, or why they cannot be compared with a table."""
        if digest not in self._hashes:
            self._hashes[digest] = self._read_hashes(digest)
        hashes = self._hashes[digest]
        if not isinstance(hashes, LabelHashes):
            return hashes
        removed = [name for name in hashes.columns if name not in table.columns]
        if removed and not table.has_structures:
            spelled = {column_key(name) for name in table.columns if name not in hashes.columns}
            removed = [name for name in removed if column_key(name) not in spelled]
        return f"{table.name} is missing {join_names(removed)}" if removed else hashes

    def _read_hashes(self, digest: str) -> LabelHashes | str:
        reason = f"{HASHES_FILE} is missing"
        for name in self._contents.names:
            if posixpath.basename(name) == HASHES_FILE:
                try:
                    return LabelHashes.parse(self._contents.read_text(name, TABLE_BYTES_MAX) or "", digest)
                except FileRejected as error:
                    reason = error.message
        return reason


def _difference(name: str, cell: object, label: object, *, is_registered: bool) -> str:
    shown = name if is_registered else f"{name!r:.40}"
    return f"{shown} is {cell!r:.40} instead of {label!r:.40}"


def _is_copy(values: Mapping[str, object], labels: Mapping[str, object]) -> bool:
    """Return whether a row is from a copy of the table that facechain wrote, which has all its labels."""
    usual = labels.keys() - {CLUSTER, PERSON_ID}
    return len(usual) >= COPIED_LABELS_MIN and usual <= values.keys()


def _has_hash(
    hashes: LabelHashes,
    stem: str,
    values: Mapping[str, object],
    published: Mapping[str, object],
    *,
    is_text: bool,
) -> bool:
    """Return whether a row has its registered hash. A published label shows how its value was written for that."""
    choices = [
        [published[name]]
        if name in published and is_same_value(values.get(name), published[name])
        else json_readings(values.get(name), is_text=is_text)
        for name in hashes.columns
    ]
    with suppress(TypeError):  # Parquet has types that JSON lacks
        likeliest = [readings[0] for readings in choices]
        with_one_other = (
            (*likeliest[:at], other, *likeliest[at + 1 :])
            for at, readings in enumerate(choices)
            for other in readings[1:]
        )
        rows = chain(islice(product(*choices), READINGS_MAX), with_one_other)
        return any(hashes.has_values(stem, row) for row in rows)
    return False


def _describe(changed: Mapping[str, str]) -> Iterator[str]:
    stems = list(changed)
    for stem in stems[:CHANGES_NAMED]:
        yield f"the labels of image {stem} were changed: {changed[stem]}"
    if others := stems[CHANGES_NAMED:]:
        yield f"other images with changed labels: {join_names(others)}"
