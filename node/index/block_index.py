"""Keeps an SQLite database of facts about the active chain's blocks. `catalogue.Catalogue` has all its tables.

The database is only a cache of the store, and nothing tells it about changes. It records the hashes of the blocks
that it has seen, and each query compares them with the caller's snapshot. Rows of blocks that have left the chain are
deleted, and new blocks become a *gap*: a range of heights that is still to be read. A reorganisation, a restore, a
rollback and the blocks that were stored without this index are thus all the same case. The file can be deleted whenever the
node is stopped.

Gaps are read from the newest block down. A node does that in the background (`api.indexing`). Meanwhile a query
either answers from the newest blocks and says so, or raises `IndexIncomplete`. Without a background task, a query
reads all gaps itself.
"""

import logging
import sqlite3
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import Any, ClassVar, Final, Protocol

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import ImageBatch, Stage
from facechain.consensus.statement import StatementHeader
from facechain.node.base.sqlite_files import connect, delete_database, is_damage, start_writing, version_of
from facechain.node.store.errors import StoreError

from .chain_index import ChainReader, Place

FORMAT: Final = 4
"""The version of the tables.

A file whose version is in `UPGRADED_FORMATS` is upgraded. A file of any other version is rebuilt.
"""
UPGRADED_FORMATS: Final = (1, 2, 3)
"""Older formats that can be upgraded in place.

All lack the table of batches that are not published, and the first two that of batch versions. In format 1, the search
texts also still have their accents.
"""
BLOCKS_READ_MAX: Final = 1_000
"""If at most this many blocks are missing, a query reads them itself. That takes about a second."""
NEWEST_READ: Final = 100
"""If more are missing, a query reads only this many of the newest, and leaves the rest to the background task."""
BLOCKS_PER_STEP: Final = 20
"""Number of blocks that the background task reads at a time. Queries wait for it that long."""
MARKS_APART: Final = 256
"""The hashes of this many newest blocks are kept to find a fork point, and below them one hash in this many."""

_INDEX_BITS: Final = 20
_HEIGHT_MAX: Final = 2**42
_SCHEMA: Final = """
    CREATE TABLE marks (height INTEGER PRIMARY KEY, hash BLOB);
    CREATE TABLE gaps (first INTEGER PRIMARY KEY, last INTEGER, is_searched INTEGER DEFAULT 0);
"""

_log = logging.getLogger(__name__)


class IndexIncomplete(StoreError):
    """The answer depends on blocks that are not indexed yet."""

    code = "indexing"

    def __init__(self) -> None:
        super().__init__("this node is still indexing its chain", advice="try again in a minute")


class _OtherFormatError(sqlite3.DatabaseError):
    """The file is intact, but this release cannot use its tables."""


class HasChain(Protocol):
    """A snapshot of the chain."""

    @property
    def chain(self) -> ChainReader:
        """The reader of the snapshot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexedStatement:
    """A batch or stage that is being indexed."""

    position: int
    id: bytes
    header: StatementHeader
    stage: Stage | None
    records: Records | None
    """The images of a batch, unless they were pruned."""


def position_of(height: int, index: int = 0) -> int:
    """Return a statement's place as one number, which sorts in the chain's order and fits into SQLite's integers."""
    return min(height, _HEIGHT_MAX) << _INDEX_BITS | index


def place_at(position: int) -> Place:
    """Undo `position_of`."""
    return Place(*divmod(position, 1 << _INDEX_BITS))


class BlockIndex:
    """The thread-safe base of the indexes. Each subclass adds its tables, and the rows of a statement."""

    TABLES: ClassVar[tuple[str, ...]] = ()
    """The tables that a class adds. Each has the column `position`, by which disconnected blocks are deleted."""
    SCHEMA: ClassVar[str] = ""

    def __init__(self) -> None:
        """Create an empty index, which is in memory unless `keep_in` is called."""
        self.is_built_in_background = False
        self.may_have_gaps = True
        self.partial_answers = 0
        """How many queries were answered from only the newest blocks."""
        self._lock = Lock()
        self._path: Path | None = None
        self._open: tuple[sqlite3.Connection, weakref.finalize[[], BlockIndex]] | None = None
        self._tip = b""

    def keep_in(self, path: Path | None) -> None:
        """Close the database, and use the file `path` from now on. With None, start again in memory."""
        with self._lock:
            self._close()
            self._path = path

    def build_step(self, chain: ChainReader) -> int:
        """Read a few of the blocks that are not indexed yet, and return how many are left."""
        with self._following(chain):
            if gap := self._highest_gap():
                self._fill(chain, gap[-BLOCKS_PER_STEP:])
            left = self._blocks_missing()
            self.may_have_gaps = left > 0
            return left

    @contextmanager
    def _partly(self, chain: ChainReader) -> Iterator[range]:
        """Lock the index for a query that can do with the newest blocks. Yield the highest gap, which may be empty."""
        with self._following(chain):
            gap = self._read_newest(chain)
            self.partial_answers += bool(gap)
            yield gap

    @contextmanager
    def _wholly(self, chain: ChainReader) -> Iterator[None]:
        """Lock the index for a query that needs every block. Raises IndexIncomplete."""
        with self._following(chain):
            if self._read_newest(chain):
                raise IndexIncomplete
            yield

    def _read_newest(self, chain: ChainReader) -> range:
        """Read the blocks that are not left to the background task, and return the highest gap that remains."""
        lowest = 0
        if self.is_built_in_background and self._blocks_missing() > BLOCKS_READ_MAX:
            lowest = self._value("SELECT max(height) FROM marks") - NEWEST_READ + 1
        while (gap := self._highest_gap()) and gap[-1] >= lowest:
            self._fill(chain, range(max(gap.start, lowest), gap.stop))
        return gap

    @contextmanager
    def _following(self, chain: ChainReader) -> Iterator[None]:
        """Lock the index and bring it to the tip of `chain`, which may be an older snapshot than the last."""
        with self._lock:
            try:
                if self._tip != chain.tip_hash():
                    self._move_to(chain)
                yield
            except (sqlite3.Error, OSError) as error:
                if self._path is None:
                    raise
                self._give_up(self._path, error)
                raise IndexIncomplete from error

    def _move_to(self, chain: ChainReader) -> None:
        sealed = chain.sealed_header(chain.tip_hash())
        tip = 0 if sealed is None else sealed.height
        with self._transaction():
            fork = self._fork_point(chain, tip)
            if fork < (self._value("SELECT max(height) FROM marks") or 0):
                self._drop_above(fork)
            if fork < tip:
                self._rows("INSERT INTO gaps (first, last) VALUES (?, ?)", fork + 1, tip)
                self.may_have_gaps = True
            recent = max(tip - MARKS_APART, fork)
            for height in (*range(fork - fork % MARKS_APART, recent, MARKS_APART), *range(recent, tip + 1)):
                self._rows("INSERT OR REPLACE INTO marks VALUES (?, ?)", height, chain.block_hash(height))
            old = (fork - MARKS_APART, tip - MARKS_APART, MARKS_APART)
            self._rows("DELETE FROM marks WHERE height BETWEEN ? AND ? AND height % ?", *old)
        self._tip = chain.tip_hash()

    def _fork_point(self, chain: ChainReader, height: int) -> int:
        """Return the highest marked height up to `height` at which `chain` has the block that was indexed."""
        query = "SELECT height, hash FROM marks WHERE height <= ? ORDER BY height DESC LIMIT 1"
        while rows := self._rows(query, height):
            height, block_hash = int(rows[0][0]), rows[0][1]
            if chain.block_hash(height) == block_hash:
                return height
            height -= 1
        return 0

    def _drop_above(self, height: int) -> None:
        for table in (name for kind in type(self).__mro__ for name in vars(kind).get("TABLES", ())):
            self._rows(f"DELETE FROM {table} WHERE position >= ?", position_of(height + 1))  # noqa: S608
        self._rows("DELETE FROM marks WHERE height > ?", height)
        self._cut_gaps(range(height + 1, _HEIGHT_MAX))
        if not self._highest_gap():
            self._on_complete()

    def _blocks_missing(self) -> int:
        return int(self._value("SELECT total(last - first + 1) FROM gaps"))

    def _highest_gap(self, below: int = _HEIGHT_MAX) -> range:
        rows = self._rows("SELECT first, last FROM gaps WHERE first < ? ORDER BY first DESC LIMIT 1", below)
        return range(rows[0][0], rows[0][1] + 1) if rows else range(0)

    def _cut_gaps(self, heights: range) -> None:
        """Take `heights` out of the gaps. They must reach the upper end of each gap that they touch."""
        self._rows("DELETE FROM gaps WHERE first >= ? AND first < ?", heights.start, heights.stop)
        self._rows(
            "UPDATE gaps SET last = ?1 - 1 WHERE last >= ?1 AND last < ?2", heights.start, heights.stop
        )

    def _fill(self, chain: ChainReader, heights: range) -> None:
        """Index the upper end of a gap."""
        with self._transaction():
            for height in heights:
                self._read_block(chain, height)
            self._cut_gaps(heights)
            if not self._highest_gap():
                self._on_complete()

    def _read_block(self, chain: ChainReader, height: int) -> None:
        for index, stored in enumerate(chain.statements_at(height)):
            if stored is None or stored.kind in {Kind.STAGE, Kind.IMAGE_BATCH}:
                statement, header = chain.header_at(Place(height, index))
                payload = None if stored is None else stored.decode_payload()
                item = IndexedStatement(
                    position=position_of(height, index),
                    id=statement,
                    header=header,
                    stage=payload if isinstance(payload, Stage) else None,
                    records=payload.records if isinstance(payload, ImageBatch) else None,
                )
                self._add(chain, item)

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        """Insert the rows of a statement. Blocks come in any order, and may come twice."""

    def _on_complete(self) -> None:
        """Do the work that needs the blocks in order. This is called whenever the last gap has closed."""

    def _upgrade(self, found: int, /) -> None:
        """Update the rows of a database whose version, `found`, is in `UPGRADED_FORMATS`."""

    def _read_again(self, first: int, last: int) -> None:
        """Schedule the blocks from height `first` to `last` to be indexed again.

        This range and all existing gaps are merged into a single gap.
        """
        firsts, lasts = zip((first, last), *self._rows("SELECT first, last FROM gaps"), strict=True)
        self._rows("DELETE FROM gaps")
        self._rows("INSERT INTO gaps (first, last) VALUES (?, ?)", min(firsts), max(lasts))

    def _rows(self, query: str, *values: object) -> list[Any]:
        return self._database().execute(query, values).fetchall()

    def _value(self, query: str, *values: object) -> Any:
        rows = self._rows(query, *values)
        return rows[0][0] if rows else None

    def _insert(self, table: str, *values: object) -> None:
        self._rows(f"INSERT OR IGNORE INTO {table} VALUES ({', '.join('?' * len(values))})", *values)  # noqa: S608

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._database() as database:
            database.execute("BEGIN")
            yield

    def _database(self) -> sqlite3.Connection:
        if self._open is None:
            if self._path is not None:
                self._path.touch(mode=0o600)
            database = connect(self._path, isolation_level=None)
            self._open = database, weakref.finalize(self, database.close)
            start_writing(database)
            found = version_of(database)
            if found in UPGRADED_FORMATS:
                with self._transaction():
                    self._upgrade(found)
                    self._rows(f"PRAGMA user_version = {FORMAT}")
            elif found not in {0, FORMAT}:
                raise _OtherFormatError(f"it has format {found}, but this release writes {FORMAT}")
            if not found:
                schema = "".join(vars(kind).get("SCHEMA", "") for kind in type(self).__mro__)
                database.executescript(f"BEGIN; {_SCHEMA} {schema} PRAGMA user_version = {FORMAT}; COMMIT;")
        return self._open[0]

    def _close(self) -> None:
        if self._open is not None:
            self._open[1]()
        self._open, self._tip, self.may_have_gaps = None, b"", True

    def _give_up(self, path: Path, error: Exception) -> None:
        """Delete a damaged file. If the fault is the disk's, leave the file and go on in memory."""
        self._close()
        if is_damage(error) or isinstance(error, _OtherFormatError):
            with suppress(OSError):
                delete_database(path)
                _log.warning("the index %s is unusable and will be rebuilt: %s", path, error)
                return
        _log.warning(
            "the index %s cannot be written, so it is kept in memory until the node restarts: %s", path, error
        )
        self._path = None
