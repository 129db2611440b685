"""Keeps an index of the outbox, so that a submission need not read all earlier ones.

The index says which batches have an image, a manifest or an id, and their folders say the rest. It also keeps the few
facts that every batch of a generator or a seed would repeat. Two tables track what has been indexed:

    folders   the stamp of each folder of batches. One that has changed, as after a restore or an older release's
              writes, is listed again.
    batches   the place of each batch, with the key and sequence number of its first part. An unfinished one also has
              a stamp, and is read again when that changes.

The file is only a cache. If it is damaged, or of another release, it is built again. What must outlast a batch's folder
also goes to `KnownImages`.
"""

import json
import os
import sqlite3
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from enum import IntEnum
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import CheckFailedError
from facechain.consensus.audit.privacy_claims import REFERENCE, FilterReference
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.layout import CLUSTERING_FOLDER, FACE_CHARTS
from facechain.media.files.generator_file import GENERATOR_BYTES_MIN
from facechain.media.privacy.facts import FACTS_TABLE, Fact, Row, Rows, combined, insert, rows_of, select
from facechain.media.privacy.known_images import Image, Known, KnownImages
from facechain.system.data_dir import DataDir
from facechain.system.errors import FileRejected
from facechain.system.files.database import Database, DatabaseError, Schema

from .archive import FOLDER as ARCHIVE
from .store import Draft, Outbox, OutboxBatch, shared_outbox

if TYPE_CHECKING:
    from facechain.consensus.statement import Statement

SHOWN_MAX: Final = 640
"""The most faces on a chart. As many images stand in for those of a chart that `produce` has not remembered."""
_UNREADABLE: Final = (CheckFailedError, DecodeError, FileRejected, OSError, KeyError, TypeError, ValueError)
_SCHEMA: Final = Schema(
    application_id=b"FCBI",
    version=1,
    tables=FACTS_TABLE
    + """
CREATE TABLE folders (folder TEXT PRIMARY KEY, stamp TEXT) WITHOUT ROWID;
CREATE TABLE batches (
    folder TEXT, entry TEXT, name BLOB, changed_ns INTEGER, stamp TEXT, signer BLOB, sequence INTEGER,
    PRIMARY KEY (folder, entry)
) WITHOUT ROWID;
CREATE INDEX batches_by_name ON batches (name);
CREATE INDEX batches_by_time ON batches (folder, changed_ns);
CREATE INDEX batches_by_signer ON batches (signer, sequence);
CREATE INDEX unfinished_batches ON batches (stamp) WHERE stamp IS NOT NULL;
""",
)


class BatchFact(IntEnum):
    """What a row of the index says about its key. The table also has `Fact.GAPS` and `Fact.PUBLIC_GENERATOR`."""

    LISTED = 9
    """The key stands for the images of a batch, which need not be read again."""
    IN_BATCH = 13
    """The key is a pixel hash, a manifest's hash, an id or a private seed's commitment of the batch in the value."""
    PUBLIC_SEED = 16
    """The key is the commitment of a seed that was published on the network in the value."""
    STAGE = 17
    """The key is the artifact of a signed stage, and the value says under which name it was registered."""


class IndexDamagedError(CheckFailedError):
    """The memory of known images cannot be read, so no batch can be checked."""


class BatchIndex:
    """Finds batches among all those of a data directory: waiting, archived, and those of marking clients."""

    def __init__(self, outbox: Outbox) -> None:
        self.images = KnownImages(outbox.data_dir)
        self._root, self._data_dir = shared_outbox(outbox.root), outbox.data_dir
        self._file = Database(DataDir(root=outbox.data_dir).batch_index, _SCHEMA)

    def with_any(self, keys: Collection[bytes]) -> list[tuple[OutboxBatch, Draft]]:
        """Return the readable batches that have one of these keys of `BatchFact.IN_BATCH`, oldest first."""

        def places(database: sqlite3.Connection) -> list[tuple[int, str, str]]:
            names = {
                name for rows in _select(database, keys, BatchFact.IN_BATCH).values() for _, name in rows
            }
            query = "SELECT changed_ns, folder, entry FROM batches WHERE name = ?"
            return sorted(place for name in names for place in database.execute(query, (name,)))

        found = []
        for _, folder, entry in self._read(places):
            with suppress(CheckFailedError, OSError):
                found.append((batch := OutboxBatch(self._data_dir / folder / entry), batch.draft()))
        return found

    def rows(self, keys: Collection[bytes], fact: BatchFact | Fact) -> Rows:
        found = self._read(lambda database: _select(database, keys, fact))
        with _as_client_error():
            return combined([found, self.images.find(keys, fact)]) if isinstance(fact, Fact) else found

    def values(self, keys: Collection[bytes], fact: BatchFact | Fact) -> list[bytes]:
        """Return the values of a fact about any of these keys."""
        return [value for rows in self.rows(keys, fact).values() for _, value in rows]

    def look_up(self, images: Iterable[Image]) -> dict[int, Known]:
        """Do what `KnownImages.look_up` does, with the batches that are not indexed yet."""
        self._read(lambda _: None)
        with _as_client_error():
            return self.images.look_up(images)

    def signed_from(self, network: bytes, author: bytes, sequence: int) -> list[OutboxBatch]:
        """Return the batches that a key has signed with this sequence number or a later one."""
        return self._where("signer = ? AND sequence >= ?", network + author, sequence)

    def newest(self, count: int) -> list[OutboxBatch]:
        """Return the batches of the outbox itself that were last sent, oldest first."""
        folder = self._place(self._root / "groups")
        return self._where("folder = ? ORDER BY changed_ns DESC LIMIT ?", folder, count)[::-1]

    def unfinished(self) -> list[OutboxBatch]:
        """Return the batches that no node has had in full, or that were damaged when they were indexed."""
        return self._where("stamp IS NOT NULL")

    def keep(self, save: Callable[[], OutboxBatch]) -> OutboxBatch:
        """Index the batch that `save` adds to the outbox, so that its folder need not be listed again."""
        groups = self._root / "groups"
        before, batch, after = _stamp(groups), save(), _stamp(groups)
        with suppress(OSError, DatabaseError), self._file.writing() as database:  # a reader catches up
            self._index(database, batch)
            if after[0] <= before[0] + 1:  # no other batch has appeared meanwhile
                change = (str(after), self._place(groups), str(before))
                database.execute("UPDATE folders SET stamp = ? WHERE folder = ? AND stamp = ?", change)
        return batch

    def refresh(self, batch: OutboxBatch) -> None:
        """Index what a delivery has changed about a batch. Even a finished one may have been signed again."""
        with suppress(OSError, DatabaseError), self._file.writing() as database:
            self._index(database, batch)

    def _where(self, condition: str, *values: object) -> list[OutboxBatch]:
        query = f"SELECT folder, entry FROM batches WHERE {condition}"  # noqa: S608 - a constant
        places = self._read(lambda database: database.execute(query, values).fetchall())
        return [OutboxBatch(self._data_dir / folder / entry) for folder, entry in places]

    def _read[T](self, query: Callable[[sqlite3.Connection], T]) -> T:
        """Catch up with the outbox, and run a query. A directory that is missing or cannot be written stays as it is."""

        def ask(opened: AbstractContextManager[sqlite3.Connection]) -> T:
            with opened as database:
                self._catch_up(database)
                return query(database)

        try:
            if os.path.isdir(self._root):  # noqa: PTH112 - it never raises
                with suppress(DatabaseError):
                    return ask(self._file.writing())
                self._file.delete()
                return ask(self._file.writing())
        except TimeoutError:
            raise
        except OSError:
            with suppress(DatabaseError, OSError):
                return ask(self._scratch(over_file=True))
        return ask(self._scratch(over_file=False))

    @contextmanager
    def _scratch(self, *, over_file: bool) -> Iterator[sqlite3.Connection]:
        """Yield a temporary index. With `over_file`, it gets only the rows that the stored one lacks."""
        with (
            self._file.locked(to_write=False) if over_file else nullcontext(),
            closing(sqlite3.connect("", uri=True)) as database,
        ):
            _SCHEMA.create(database)
            if over_file:
                database.execute("ATTACH ? AS stored", (self._file.uri("ro"),))
                if database.execute("PRAGMA stored.user_version").fetchone() != (_SCHEMA.version,):
                    raise DatabaseError(f"{self._file.path} was written by another release")
                database.execute("INSERT INTO folders SELECT * FROM stored.folders")
                database.execute("INSERT INTO batches SELECT * FROM stored.batches")
            yield database

    def _catch_up(self, database: sqlite3.Connection) -> None:
        stamps = dict(database.execute("SELECT * FROM folders"))
        restored = DataDir(root=self._data_dir).last_restore_file
        if stamps.get(restored.name) != (stamp := str(_stamp(restored))):
            database.execute("UPDATE batches SET stamp = ''")  # an older release may have signed them again
            database.execute("INSERT OR REPLACE INTO folders VALUES (?, ?)", (restored.name, stamp))
        folders = (
            self._root / "groups",
            *self._root.glob("marking/*/groups"),
            *self._root.glob(f"{ARCHIVE}/*"),
        )
        for place in dict.fromkeys([*map(self._place, folders), *(stamps.keys() - {restored.name})]):
            if stamps.get(place) != (stamp := str(_stamp(self._data_dir / place))):
                self._list(database, place)
                database.execute("INSERT OR REPLACE INTO folders VALUES (?, ?)", (place, stamp))
        unfinished = database.execute("SELECT folder, entry, stamp FROM batches WHERE stamp IS NOT NULL")
        for folder, entry, stamp in unfinished.fetchall():
            if _batch_stamp(path := self._data_dir / folder / entry) != stamp:
                self._index(database, OutboxBatch(path))

    def _list(self, database: sqlite3.Connection, place: str) -> None:
        folder = self._data_dir / place
        names = os.listdir(folder) if folder.is_dir() else ()  # noqa: PTH208 - faster than pathlib
        present = {name for name in names if name[0] in "0123456789abcdef"}
        known = {
            entry for (entry,) in database.execute("SELECT entry FROM batches WHERE folder = ?", (place,))
        }
        for entry in present ^ known:
            self._index(database, OutboxBatch(folder / entry))

    def _index(self, database: sqlite3.Connection, batch: OutboxBatch) -> None:
        """Add a batch's facts, as far as its files can be read, or remove the place of one that is gone."""
        place = (self._place(batch.path.parent), batch.path.name)
        if not batch.path.is_dir():
            database.execute("DELETE FROM batches WHERE folder = ? AND entry = ?", place)
            return
        name = sha256(os.fsencode(batch.path.name.rpartition("-")[2]))[:8]
        changed_ns, stamp, rows = _stamp(batch.path)[1], _batch_stamp(batch.path), list[Row]()
        signer, sequence, is_finished, is_remembered = None, None, False, True
        with suppress(*_UNREADABLE):
            draft = batch.draft()
            with suppress(*_UNREADABLE):
                is_remembered = self._index_images(database, batch, draft, name)
            with suppress(*_UNREADABLE):
                if (statement := _first_statement(batch)) is not None:
                    signer, sequence = (draft.network or b"") + statement.author, statement.sequence
            rows += _draft_rows(draft, name)
            rows += _signed_rows(batch, draft, name) if batch.is_signed else ()
            is_finished = batch.batch_id() is not None and batch.damage(with_statements=False) is None
        insert(database, rows)
        if not (self.images.add(row for row in rows if isinstance(row[1], Fact)) and is_remembered):
            stamp, is_finished = "", False  # so that the next reader tries again
        values = (*place, name, changed_ns, None if is_finished else stamp, signer, sequence)
        database.execute("INSERT OR REPLACE INTO batches VALUES (?, ?, ?, ?, ?, ?, ?)", values)

    def _index_images(
        self, database: sqlite3.Connection, batch: OutboxBatch, draft: Draft, name: bytes
    ) -> bool:
        """Add a batch's images, unless the index has them. Return False if `KnownImages` could not take its part."""
        listed = sha256(name + str((batch.path / "records.bin").stat().st_size).encode())
        if _select(database, [listed], BatchFact.LISTED):
            return True
        images = list(batch.records().pixel_hashes())
        insert(database, rows_of(BatchFact.IN_BATCH, images, name))
        generated = rows_of(Fact.GENERATED, images if is_generated(draft) else ())
        if is_remembered := self.images.add(generated, self._chart_rows(draft, images)):
            insert(database, rows_of(BatchFact.LISTED, [listed]))
        return is_remembered

    def _chart_rows(self, draft: Draft, images: Sequence[bytes]) -> Iterator[Row]:
        """Yield the rows for those charts of a withheld batch that `produce` has not remembered."""
        if draft.publication is Publication.PUBLISHED or draft.folder is None:
            return
        from facechain.media.privacy.charts import chart_rows

        for chart in (draft.folder / CLUSTERING_FOLDER / file for file in FACE_CHARTS):
            with suppress(OSError), _as_client_error():
                if not self.images.find([sha256(chart.read_bytes())], Fact.SAME_AS):
                    yield from chart_rows(chart, images[:: -(-len(images) // SHOWN_MAX)])

    def _place(self, folder: Path) -> str:
        return folder.relative_to(self._data_dir).as_posix()


def _select(database: sqlite3.Connection, keys: Collection[bytes], fact: BatchFact | Fact) -> Rows:
    """Return the rows of the index, and those of the stored one if this is a temporary one."""
    names = [name for _, name, _ in database.execute("PRAGMA database_list") if name != "temp"]
    return combined(select(database, keys, [fact], f"{name}.facts") for name in names)


@contextmanager
def _as_client_error() -> Iterator[None]:
    try:
        yield
    except DatabaseError as error:
        raise IndexDamagedError(error.message, advice=advice_of(error)) from error


def generation_of(draft: Draft) -> dict[str, str]:
    """Return the details of a batch's generation stage, or none if it has no such stage."""
    return next((dict(item.details) for item in draft.stages if item.stage_type is StageType.GENERATION), {})


def is_generated(draft: Draft) -> bool:
    """Return whether facechain generated a batch's images."""
    return bool(draft.micro_batch) and "checkpoint_sha256" in generation_of(draft)


def weights_of(draft: Draft) -> set[bytes]:
    """Return the hashes by which a batch's training and generation stages name its generator."""
    trained = {stage.artifact for stage in draft.stages if stage.stage_type is StageType.TRAINING}
    details = (item for stage in draft.stages for item in stage.details)
    return trained.union(*(in_hex(value) for name, value in details if name == "checkpoint_sha256"))


def has_gaps(draft: Draft) -> bool:
    """Return whether a batch may have been filtered against its generator's own data."""
    filters = (dict(stage.details) for stage in draft.stages if stage.stage_type is StageType.FILTER)
    return any("rejected" in each and each.get(REFERENCE) != FilterReference.OTHER for each in filters)


def in_hex(text: str | None) -> list[bytes]:
    """Return the hash that a stage's detail has, if it has one. A handwritten stage may have anything."""
    with suppress(ValueError):
        return [bytes.fromhex(text)] if text else []
    return []


def _stamp(path: Path) -> tuple[int, int, int]:
    """Return what changes with a folder's entries. The number of links counts its subfolders on most file systems."""
    with suppress(FileNotFoundError, NotADirectoryError):
        status = path.stat()
        return status.st_nlink, status.st_mtime_ns, status.st_ino
    return 2, 0, 0


def _batch_stamp(folder: Path) -> str:
    with suppress(OSError):
        return f"{_stamp(folder)} {len(os.listdir(folder))}"  # noqa: PTH208 - faster than pathlib
    return "gone"


def _first_statement(batch: OutboxBatch) -> Statement | None:
    """Return a batch's first part, or else the last of its statements that can be read."""
    for slot in ("part-0000", *sorted((path.stem for path in batch.path.glob("*.statement")), reverse=True)):
        with suppress(DecodeError):
            if (statement := batch.statement(slot)) is not None:
                return statement
    return None


def _draft_rows(draft: Draft, name: bytes) -> Iterator[Row]:
    yield draft.manifest_hash, BatchFact.IN_BATCH, name
    generation = generation_of(draft)
    if draft.publication is not Publication.PUBLISHED and "checkpoint_sha256" in generation:
        yield from rows_of(BatchFact.IN_BATCH, _commitments(draft), name)
    if has_gaps(draft):
        yield from rows_of(Fact.GAPS, weights_of(draft), os.fsencode(draft.source))


def _commitments(draft: Draft) -> set[bytes]:
    return {*in_hex(generation_of(draft).get("seed_commitment")), *filter(None, [draft.seed_commitment])}


def _signed_rows(batch: OutboxBatch, draft: Draft, name: bytes) -> Iterator[Row]:
    for stage in draft.stages:
        if stage.stage_type in {StageType.DATASET, StageType.TRAINING}:
            named = [
                (draft.network or b"").hex(),
                stage.stage_type.label,
                stage.name,
                sorted(dict(stage.details)),
            ]
            yield stage.artifact, BatchFact.STAGE, json.dumps(named).encode()
    if draft.published_model is not None:
        yield from rows_of(Fact.PUBLIC_GENERATOR, weights_of(draft))
    attached = FileList.of(listed).attachments() if (listed := batch.file_list()) else ()
    yield from rows_of(
        Fact.PUBLIC_GENERATOR, (file.digest for file in attached if file.size_bytes >= GENERATOR_BYTES_MIN)
    )
    ids = [batch.batch_id(), *(batch.receipt() or {}).get("batches", ())]
    yield from rows_of(BatchFact.IN_BATCH, (key for text in ids for key in in_hex(text)), name)
    if draft.seed and ids[0] and draft.publication is Publication.PUBLISHED:
        yield from rows_of(BatchFact.PUBLIC_SEED, _commitments(draft), draft.network or b"")
