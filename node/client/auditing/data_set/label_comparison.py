"""Derives an image's labels from the chain, and compares a data set's tables with them and with the registered digest."""

from __future__ import annotations

import asyncio
import json
import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice, product
from typing import TYPE_CHECKING, Final

from .....consensus.audit.model_terms import generation_details
from .....consensus.image_records import NO_CLUSTER
from .....media.dataset.label_digest import DIGEST_DETAIL, LabelHashes, committed_columns, is_same_label
from .....media.dataset.layout import HASHES_FILE, PUBLISHED_LABELS_FILE
from .....media.dataset.people import portrait_columns
from .....media.dataset.published_labels import FILE_BYTES_MAX, PublishedLabels, RecordedFile
from .....media.dataset.table import CLUSTER, TABLE_BYTES_MAX
from .....media.errors import ConfigError, FileRejected
from .....media.files.image_finder import join_names
from .....media.portraits.options import PortraitOptions
from ...base.asyncio_bridge import in_thread
from ...base.errors import ClientError

if TYPE_CHECKING:
    from .....consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from .....consensus.audit.extract_provenance import Provenance
    from .....consensus.image_records import Record
    from .....media.dataset.label_tables import LabelRow, LabelTable
    from .....media.dataset.reader import Contents
    from ...base.low_level_client import NodeApi

CHANGES_NAMED: Final = 5
"""How many changed rows `LabelCheck.problems` describes one by one."""
DOWNLOAD_BYTES_MAX: Final = FILE_BYTES_MAX
"""Size limit of all published labels that one comparison gets from the node. They take ten times that in memory."""
READINGS_MAX: Final = 256
"""CSV does not say whether a cell is a number or text. This many combinations are tried against a row's hash."""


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
    """The tables of which some or all rows could not be tied to an image."""
    tables: tuple[str, ...] = ()
    """The tables in which labels were compared. `*.json` stands for the JSON files beside the images."""


class PartLabels:
    """What the chain says about the labels of one part of a batch."""

    def __init__(self, provenance: Provenance, seed: bytes | None) -> None:
        """`seed` is the part's verified public seed."""
        details = generation_details(provenance)
        self._portraits: tuple[bytes, PortraitOptions, str] | None = None
        if seed is not None:
            with suppress(ConfigError):  # no portraits, or sampling rules that this release does not know
                self._portraits = (
                    seed,
                    PortraitOptions.from_details(details),
                    details.get("checkpoint_sha256", ""),
                )
        self.variety = None if self._portraits is None else self._portraits[1].variety
        clustering = provenance.stage(provenance.header.clustering)
        details = {} if clustering is None else dict(clustering.stage.details)
        self.digest = details.get(DIGEST_DETAIL)
        self.committed = committed_columns(details)
        """The columns that only the author has, and that `digest` covers."""
        self.published = RecordedFile.in_stage(details.items())
        """The file in which the author has published some of those columns."""
        self.needs_table = self._portraits is not None or self.digest is not None
        """Whether the part has more labels than clusters. Other folders may date from before there were tables."""

    def of(self, record: Record) -> dict[str, object]:
        """Return those labels of an image that follow from the chain."""
        labels: dict[str, object] = {} if record.cluster == NO_CLUSTER else {CLUSTER: record.cluster}
        if self._portraits is not None:
            seed, options, generator = self._portraits
            labels |= portrait_columns(seed, record.generator_index, options, generator)
        return labels


class ChainLabels:
    """What the chain says about the labels of a batch; see `PartLabels`."""

    def __init__(self, batch: RegisteredBatch) -> None:
        self.parts = {part: PartLabels(part.provenance, part.seed) for part in batch.parts}
        first = self.parts[batch.parts[0]]
        self.digest, self.committed, self.variety = first.digest, first.committed, first.variety
        self.published = first.published
        self.needs_table = any(labels.needs_table for labels in self.parts.values())

    def of(self, image: BatchMember) -> dict[str, object]:
        """Return those labels of an image that follow from the chain."""
        return self.parts[image.part].of(image.record)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fit:
    """How the rows of an image compare with one of its registrations."""

    differences: str
    """What differs, or "" if nothing does."""
    checked: frozenset[str]
    obstacles: tuple[tuple[LabelTable, str], ...]
    """A sentence on each table that has registered labels which could not be compared."""
    tables: frozenset[str] = frozenset()
    """The tables in which labels were compared."""


class LabelComparison:
    """Compares the rows of a data set's images with their registrations, and collects the findings."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._hashes: dict[str, LabelHashes | str] = {}
        self._published: dict[RecordedFile, PublishedLabels | str] = {}
        self._from_node: dict[RecordedFile, PublishedLabels] = {}
        self._asked: set[bytes] = set()
        self._asking = asyncio.Lock()
        self._columns = {name: None for table in contents.tables.tables for name in table.columns}
        self._checked: set[str] = set()
        self._tables: set[str] = set()
        self.changed: dict[str, str] = {}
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

    def compare(
        self, rows: Sequence[LabelRow], part: PartLabels, record: Record, stem: str, *, from_node: bool = True
    ) -> Fit:
        """Compare an image's rows with a record. A column that a table lacks states nothing false.

        `from_node` says whether the labels that `find_published` has downloaded count too.
        """
        registered = part.of(record) if rows else {}
        differences, checked, obstacles = [], set[str](), []
        published, lack = self._published_labels(part if rows else None, stem, from_node=from_node)
        for row in rows:
            values, columns = row.values, row.table.columns
            for name in filter(columns.__contains__, registered):
                checked.add(name)
                if not _is_same(values.get(name), registered[name]):
                    differences.append(f"{name} is {values.get(name)!r:.40} instead of {registered[name]!r}")
            for name in (name for name in published if name in columns and name not in registered):
                checked.add(name)
                if not _is_published(values.get(name), published[name], is_text=row.table.is_text):
                    differences.append(
                        f"{name!r:.40} is {values.get(name)!r:.40} instead of {published[name]!r:.40}"
                    )
            hashes = None if part.digest is None else self._hashes_for(part.digest, row.table)
            if isinstance(hashes, LabelHashes):
                checked.update(hashes.columns)
                if not _has_hash(hashes, stem, values, is_text=row.table.is_text):
                    differences.append(
                        f"a value among {join_names(hashes.columns)} is not the registered one"
                    )
            elif hashes is not None and (
                stated := [
                    name
                    for name in self._committed(part)
                    if name in columns and (lack or name not in published)
                ]
            ):
                where = " without a node" if lack and published else ""
                obstacles.append(
                    (
                        row.table,
                        f"the registered labels {join_names(stated)} cannot be compared{where}: {lack or hashes}",
                    )
                )
        return Fit(
            differences="; ".join(dict.fromkeys(differences)),
            checked=frozenset(checked),
            obstacles=tuple(obstacles),
            tables=frozenset(
                row.table.shown_name for row in rows if not checked.isdisjoint(row.table.columns)
            ),
        )

    def note(self, name: str, rows: Sequence[LabelRow], fit: Fit) -> None:
        """Count the result of `compare` for the image `name`."""
        self.has_rows |= bool(rows)
        self._checked |= fit.checked
        self._tables |= fit.tables
        for row in rows:
            self._columns |= row.table.columns
        if fit.differences:
            self.changed.setdefault(name, fit.differences)

    def result(self, *, problems: Iterable[str], not_compared: Iterable[str], is_missing: bool) -> LabelCheck:
        """Return all findings, with further ones of the caller."""
        tables = self._contents.tables
        leading_out = [
            f"{table} leads `datasets` to {path:.200}, which is no image of this data set"
            for table, path in tables.leading_out[:CHANGES_NAMED]
        ]
        return LabelCheck(
            checked=tuple(name for name in self._columns if name in self._checked),
            not_checked=tuple(name for name in self._columns if name not in self._checked),
            changed=self.changed,
            problems=(*problems, *leading_out, *_describe(self.changed)),
            is_missing=is_missing,
            not_compared=tuple(sorted({*not_compared, *tables.unusable})),
            tables=tuple(sorted(self._tables)),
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
        if isinstance(hashes, LabelHashes) and (
            removed := [name for name in hashes.columns if name not in table.columns]
        ):
            return f"{table.name} lacks {join_names(removed)}"
        return hashes

    def _read_hashes(self, digest: str) -> LabelHashes | str:
        reason = f"{HASHES_FILE} is missing"
        for name in self._contents.names:
            if posixpath.basename(name) == HASHES_FILE:
                try:
                    return LabelHashes.parse(self._contents.read_text(name, TABLE_BYTES_MAX) or "", digest)
                except FileRejected as error:
                    reason = error.message
        return reason


def _is_same(stated: object, registered: object) -> bool:
    """Return whether a label is the registered one, which a table may have saved as text."""
    if isinstance(stated, str) and stated != registered:
        return stated.strip().casefold() in {str(registered).casefold(), f"{registered}.0"}
    return stated == registered and not isinstance(stated, bool)


def _is_published(cell: object, published: object, *, is_text: bool) -> bool:
    if is_text and isinstance(published, list | dict):
        return cell in (json.dumps(published), json.dumps(published, separators=(",", ":")), str(published))
    with suppress(TypeError):  # Parquet has types that JSON lacks
        return any(is_same_label(value, published) for value in (_readings(cell) if is_text else [cell]))
    return False


def _has_hash(hashes: LabelHashes, stem: str, values: Mapping[str, object], *, is_text: bool) -> bool:
    choices = [_readings(values.get(name)) if is_text else [values.get(name)] for name in hashes.columns]
    with suppress(TypeError):  # Parquet has types that JSON lacks
        return any(hashes.has_values(stem, row) for row in islice(product(*choices), READINGS_MAX))
    return False


def _readings(cell: object) -> list[object]:
    """Return the values for which a cell of a CSV file may stand."""
    try:
        return [json.loads(str(cell).lower() or "null") if cell is not None else None, cell]
    except (ValueError, RecursionError):
        return [cell]


def _describe(changed: Mapping[str, str]) -> Iterator[str]:
    stems = list(changed)
    for stem in stems[:CHANGES_NAMED]:
        yield f"the labels of image {stem} were changed: {changed[stem]}"
    if others := stems[CHANGES_NAMED:]:
        yield f"further images with changed labels: {join_names(others)}"
