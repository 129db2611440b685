"""Lists and counts the chain's batches and stages, and finds the measurements of a model.

Models and measurements are always complete, because a proof cannot say that it lacks some. While blocks are still to
be indexed, the ledger state shows which of them have such a stage, and those are read first.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import groupby, islice
from typing import Any, ClassVar, Final

from facechain.consensus.audit.extract_provenance import MEASUREMENTS
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.state import StageEntry
from facechain.media.marks.generator_model import VERSION_DETAIL, model_label, name_in, version_in
from facechain.node.store.schema import Table

from .block_index import BlockIndex, HasChain, IndexedStatement, IndexIncomplete, place_at, position_of
from .chain_index import ChainReader, MeasurementSeries

GAP_READ_MAX: Final = 32
"""In a gap of more blocks than this, models and measurements are found through the ledger state."""

_READ_FIRST: Final = frozenset({StageType.TRAINING, *MEASUREMENTS})
_ENTRY_STARTS: Final = frozenset(
    StageEntry(kind=Kind.STAGE, stage_type=kind, height=0, author=b"").encode()[1:3] for kind in _READ_FIRST
)
"""The bytes after the array's length with which the state's entries of those stages start."""
_OF_MODEL: Final = -1
"""The type under which the table `totals` counts the batches of a model."""
_ENTRIES: Final = "SELECT position, id, author, type FROM entries"


@dataclass(frozen=True, slots=True)
class CatalogueEntry:
    """A statement that registers images, or a stage such as training a model."""

    height: int
    id: bytes
    author: bytes
    stage_type: int
    """The `StageType` of a stage, or 0 for an image batch."""


def label_of(model: Stage) -> str:
    """Return a model's name with its version."""
    return model_label(model.name, dict(model.details).get(VERSION_DETAIL))


def shown_label(chain: ChainReader, model: bytes, indexed: str) -> str:
    """Return a model's label for display, with any remark that distinguishes it from a built-in generator.

    If the model's stage has been pruned, return the `indexed` label unchanged.
    """
    stored = chain.statement(model)
    stage = None if stored is None else stored[1].decode_payload()
    return model_label(name_in(stage), version_in(stage)) if isinstance(stage, Stage) else indexed


class StageIndex(BlockIndex):
    """An index of the active chain's batches and stages, pruned ones included."""

    TABLES: ClassVar[tuple[str, ...]] = ("entries", "measurements")
    SCHEMA = """
        CREATE TABLE entries (position INTEGER PRIMARY KEY, id, author, type, model, images, label);
        CREATE INDEX entries_by_type ON entries (type);
        CREATE INDEX entries_by_author ON entries (author);
        CREATE INDEX entries_by_both ON entries (author, type);
        CREATE INDEX entries_by_model ON entries (model) WHERE model IS NOT NULL;
        CREATE TABLE measurements (model, author, type, position, PRIMARY KEY (model, author, type, position))
            WITHOUT ROWID;
        CREATE INDEX measurements_by_position ON measurements (position);
        CREATE TABLE totals (type, key, count, PRIMARY KEY (type, key)) WITHOUT ROWID;
        CREATE TRIGGER entry_added AFTER INSERT ON entries BEGIN
            INSERT INTO totals VALUES (new.type, new.author, 1) ON CONFLICT (type, key) DO UPDATE SET count = count + 1;
            INSERT INTO totals SELECT -1, new.model, 1 WHERE new.model IS NOT NULL
                ON CONFLICT (type, key) DO UPDATE SET count = count + 1;
        END;
        CREATE TRIGGER entry_deleted AFTER DELETE ON entries BEGIN
            UPDATE totals SET count = count - 1 WHERE type = old.type AND key = old.author;
            UPDATE totals SET count = count - 1 WHERE type = -1 AND key = old.model;
        END;
    """

    def newest(
        self, snapshot: HasChain, stage_type: int, *, author: bytes | None = None, skip: int = 0, limit: int
    ) -> tuple[list[CatalogueEntry], int]:
        """Return a page of the entries of one type (0 for batches), newest first, and how many there are in all."""
        where, values = _conditions(type=stage_type, author=author)
        with self._for_type(snapshot.chain, stage_type):
            rows = self._rows(f"{_ENTRIES} WHERE {where} ORDER BY 1 DESC LIMIT ?, ?", *values, skip, limit)
            counts = self._counts(stage_type)
        return _entries(rows), counts.total() if author is None else counts[author]

    def made_with(
        self, snapshot: HasChain, model: bytes, *, skip: int = 0, limit: int
    ) -> tuple[list[CatalogueEntry], int]:
        """Return a page of a model's batches, newest first, and how many there are in all."""
        with self._partly(snapshot.chain):
            rows = self._rows(f"{_ENTRIES} WHERE model = ? ORDER BY 1 DESC LIMIT ?, ?", model, skip, limit)
            total = self._value("SELECT count FROM totals WHERE type = ? AND key = ?", _OF_MODEL, model)
        return _entries(rows), total or 0

    def whole_blocks(
        self, snapshot: HasChain, stage_type: int | None, author: bytes | None, *, before: int, limit: int
    ) -> tuple[list[CatalogueEntry], bool]:
        """Return the newest `limit` entries below the height `before`, and whether more may follow.

        The last block's other entries are included. A filter that is None admits all. Raises IndexIncomplete.
        """
        where, values = _conditions(type=stage_type, author=author)
        query = f"{_ENTRIES} WHERE {where} AND position >= ? AND position < ? ORDER BY 1 DESC LIMIT ?"
        with self._for_type(snapshot.chain, stage_type):
            gap = range(0) if stage_type in _READ_FIRST else self._highest_gap(before)
            rows = self._rows(query, *values, position_of(gap.stop), position_of(before), limit)
            if len(rows) < limit:
                if gap:
                    raise IndexIncomplete
                return _entries(rows), False
            lowest = position_of(place_at(rows[-1][0]).height)
            rows += self._rows(query, *values, lowest, rows[-1][0], -1)
            return _entries(rows), bool(gap or self._rows(query, *values, 0, lowest, 1))

    def counted(self, snapshot: HasChain, stage_type: int) -> Counter[bytes]:
        """Return how many entries of one type (0 for batches) each author has signed."""
        with self._for_type(snapshot.chain, stage_type):
            return self._counts(stage_type)

    def models(self, snapshot: HasChain) -> list[tuple[CatalogueEntry, str]]:
        """Return every model with its name and version, oldest first."""
        query = "SELECT position, id, author, type, label FROM entries WHERE type = ? ORDER BY 1"
        with self._with_models(snapshot.chain):
            rows = self._rows(query, StageType.TRAINING)
        return list(zip(_entries(rows), (row[-1] for row in rows), strict=True))

    def measurements(self, chain: ChainReader, model: bytes, *, each: int) -> list[MeasurementSeries]:
        """Return a model's evaluations and privacy reports, with the oldest `each` and the newest of each series."""
        series = (
            "SELECT author, type, count(*), max(position) FROM measurements WHERE model = ? GROUP BY 1, 2"
        )
        oldest = (
            "SELECT position FROM measurements WHERE model = ? AND author = ? AND type = ? ORDER BY 1 LIMIT ?"
        )
        with self._with_models(chain):
            return [
                MeasurementSeries(
                    author=author,
                    count=count,
                    oldest=tuple(place_at(at) for (at,) in self._rows(oldest, model, author, kind, each)),
                    newest=place_at(newest),
                )
                for author, kind, count, newest in self._rows(series, model)
            ]

    def first_batch_above(self, chain: ChainReader, height: int) -> int | None:
        """Return the height of the oldest block above `height` that has a batch, or None if there is none."""
        query = "SELECT min(position) FROM entries WHERE type = 0 AND position >= ?"
        with self._following(chain):
            if self._read_newest(chain).stop <= height + 1:
                position = self._value(query, position_of(height + 1))
                return None if position is None else place_at(position).height
        return min((place.height for place in chain.batch_places() if place.height > height), default=None)

    def images_per_block(self, snapshot: HasChain, limit: int) -> list[tuple[int, int]]:
        """Return the height and the number of images of the newest blocks that register any, oldest first."""
        query = "SELECT position, images FROM entries WHERE type = 0 ORDER BY 1 DESC"
        with self._partly(snapshot.chain), closing(self._database().execute(query)) as rows:
            blocks = islice(groupby(rows, key=lambda row: place_at(row[0]).height), limit)
            return [(height, sum(count for _, count in batches)) for height, batches in blocks][::-1]

    def _counts(self, stage_type: int) -> Counter[bytes]:
        return +Counter(dict(self._rows("SELECT key, count FROM totals WHERE type = ?", stage_type)))

    @contextmanager
    def _for_type(self, chain: ChainReader, stage_type: int | None) -> Iterator[None]:
        with self._with_models(chain) if stage_type in _READ_FIRST else self._partly(chain):
            yield

    @contextmanager
    def _with_models(self, chain: ChainReader) -> Iterator[None]:
        """Lock the index for a query that needs all models and measurements."""
        with self._following(chain):
            gaps = self._rows("SELECT first, last FROM gaps WHERE NOT is_searched")
            if sum(last - first + 1 for first, last in gaps) <= GAP_READ_MAX:
                for first, last in gaps:
                    self._fill(chain, range(first, last + 1))
            else:
                with self._transaction():
                    for height in _heights_to_read_first(chain, min(first for first, _ in gaps)):
                        self._read_block(chain, height)
                    self._rows("UPDATE gaps SET is_searched = 1")
            yield

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        super()._add(chain, item)
        common = (item.position, item.id, item.header.author)
        if (batch := item.header.batch) is not None:
            self._insert("entries", *common, 0, batch.model, batch.record_count, None)
        elif (stage := item.stage) is not None:
            label = label_of(stage) if stage.stage_type == StageType.TRAINING else None
            self._insert("entries", *common, stage.stage_type, None, None, label)
            for model in stage.inputs if stage.stage_type in MEASUREMENTS else ():
                self._insert("measurements", model, item.header.author, stage.stage_type, item.position)


def measurements_of(chain: ChainReader, model: bytes, *, each: int) -> list[MeasurementSeries]:
    """Look a model's measurements up in the node's index. A reader that was made without one gets its own."""
    if chain.stages is None:
        chain.stages = StageIndex()
    return chain.stages.measurements(chain, model, each=each)


def _heights_to_read_first(chain: ChainReader, lowest: int) -> list[int]:
    """Return the heights from `lowest` on that have a model or a measurement. Only those entries are decoded."""
    rows = chain.reader.scan(Table.STAGES)
    entries = (value for key, value in rows if value[1:3] in _ENTRY_STARTS and len(key) == HASH_BYTES)
    return sorted({entry.height for entry in map(StageEntry.decode, entries) if entry.height >= lowest})


def _conditions(**wanted: object) -> tuple[str, list[object]]:
    """Return the SQL that compares columns with these values, and its parameters. None admits any value."""
    given = {name: value for name, value in wanted.items() if value is not None}
    return " AND ".join(f"{name} = ?" for name in given) or "1", list(given.values())


def _entries(rows: Iterable[Any]) -> list[CatalogueEntry]:
    return [CatalogueEntry(place_at(row[0]).height, *row[1:4]) for row in rows]
