"""The queue on disk in which images wait to be registered after `mark` has labelled them as AI-generated.

The queue also gives each image the number from which its watermark is made (see `watermark_counter`).

Each signing key has one SQLite database. Every change is one synced transaction, so threads and processes may
share it, and a crash loses no image that `mark` returned. An image stays until its batch has enough
confirmations.

    outbox/marking/KEY/queue.sqlite     this database
    outbox/marking/KEY/groups, stages   the batches being delivered, in the format of `Outbox`

The column `batch` of an image is the id of its batch's first image, or NULL until it is in a batch. It is the
image's own id, negated, for a file that was sent again unchanged and may therefore be registered already.
"""

import asyncio
import json
import sqlite3
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

from facechain.client.base.errors import RefusedError
from facechain.client.submitting.outbox.marking_queues import DATABASE, QUEUES_FOLDER, queue_databases
from facechain.client.submitting.outbox.store import FOLDER, PRIVATE_MODE
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks.generator_model import Model
from facechain.system.files.atomic_write import sync_folder
from facechain.system.files.locks import file_lock
from facechain.system.fork_barrier import lock_that_delays_forks

from .idempotency_cache import forget_old_results
from .queue_schema import prepare_database
from .watermark_counter import RUN_NUMBERS, WatermarkCounter

LOCK_RETRY_SECONDS: Final = 0.25
BUSY_SECONDS: Final = 60.0


class BacklogFullError(RefusedError):
    """Too many images are waiting to be registered.

    The image was not marked. Try again when the node has caught up.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchKey:
    """Decides which images can be registered in one batch: those with the same model, privacy level and dimensions."""

    model: Model
    publication: Publication
    size: tuple[int, int]
    """The image's width and height in pixels, as it was before it was labelled as AI-generated.

    The registered size can differ: a JPEG with a rotation flag is registered at its rotated size.
    """
    is_composite: bool = False
    """Whether the images are declared only partly AI-generated. Such images get batches of their own."""

    def encode(self) -> str:
        """Return the model, privacy level and image size as one JSON string, for the database column `kind`.

        `queued_levels` reads the privacy level by its position.
        """
        model = self.model
        weights = None if model.weights is None else model.weights.hex()
        source_type = ["composite"] if self.is_composite else []
        return json.dumps([model.name, model.version, weights, self.publication, *self.size, *source_type])

    @classmethod
    def decode(cls, text: str) -> Self:
        name, version, weights, publication, width, height, *source_type = json.loads(text)
        model = Model(name=name, version=version, weights=weights and bytes.fromhex(weights))
        return cls(
            model=model,
            publication=Publication(publication),
            size=(width, height),
            is_composite=bool(source_type),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class QueuedImage:
    """An image that was labelled as AI-generated and is to be queued for registration. `look` is its perceptual hash."""

    kind: BatchKey
    seed: bytes
    record: Record
    phash: bytes
    size: tuple[int, int]
    file: bytes | None = None
    """The file to upload after a node has accepted the image's registration, or None if nothing is to be uploaded.

    It is the image file if the author publishes the image, and otherwise a thumbnail.
    """
    is_resent: bool = False
    """Whether the caller passed in a file that was already labelled as AI-generated, and got it back unchanged.

    Such a file may be registered already, which is checked before it is sent to a node.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingBatch:
    """Queued images that are registered together. No images are added once the batch exists."""

    id: int
    kind: BatchKey
    seed: bytes
    size: tuple[int, int]
    statements: tuple[bytes, ...]
    """The ids of the statements that register this batch; empty until a node has acknowledged them all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BacklogLimits:
    """The limits on the queue of images that await registration: the number of images, and the bytes of their files."""

    images: int
    file_bytes: int


def queue_folder(data_dir: Path, author: bytes) -> Path:
    """Return the folder in which images wait to be registered under the public key `author`."""
    return data_dir / FOLDER / QUEUES_FOLDER / author.hex()


def keys_with_backlog(data_dir: Path) -> tuple[bytes, ...]:
    """Return the public keys for which images still wait in a data directory to be registered."""
    return tuple(key for key, queue in open_queues(data_dir) if queue.count())


def open_queues(data_dir: Path) -> Iterator[tuple[bytes, ImageQueue]]:
    """Open each signing key's queue of images that await registration, one at a time. Yield (public key, queue)."""
    for key, folder in queue_folders(data_dir):
        with closing(ImageQueue.open(folder, issues_numbers=False)) as queue:
            yield key, queue


def queue_folders(data_dir: Path) -> list[tuple[bytes, Path]]:
    """Return (public key, folder) for each signing key that has a queue of images to register in a data directory."""
    return [(bytes.fromhex(path.parent.name), path.parent) for path in queue_databases(data_dir / FOLDER)]


@asynccontextmanager
async def delivery_lock(folder: Path) -> AsyncIterator[None]:
    """Wait for and hold the lock that lets one process at a time send the images of the queue in `folder`."""
    with ExitStack() as stack:
        while True:
            try:
                stack.enter_context(file_lock(folder / "delivery.lock"))
                break
            except BlockingIOError:
                await asyncio.sleep(LOCK_RETRY_SECONDS)
        yield


class ImageQueue:
    """An SQLite queue of the images that wait to be registered under one signing key. All methods block."""

    def __init__(self, folder: Path, connection: sqlite3.Connection) -> None:
        self.folder = folder
        self._connection = connection
        # A child that is forked during a write inherits SQLite's record of that write, and finds the database busy.
        self._lock = lock_that_delays_forks()
        self._counter = WatermarkCounter(folder)

    @classmethod
    def open(cls, folder: Path, *, issues_numbers: bool = True) -> Self:
        """Open or create the queue in `folder`. Raise CheckFailedError if a later release of facechain wrote it.

        Unless `issues_numbers` is false, later watermarks get a new seed, because the database may have been
        restored from a backup.
        """
        for path in (*reversed(folder.parents[:2]), folder):
            path.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
            sync_folder(path.parent)
        database = folder / DATABASE
        with file_lock(folder / "opening.lock", wait=True), _as_os_error(database):
            connection = sqlite3.connect(
                database, timeout=BUSY_SECONDS, isolation_level=None, check_same_thread=False
            )
            try:
                prepare_database(connection, database)
                queue = cls(folder, connection)
                with queue.transaction() as db:
                    forget_old_results(db, time.time_ns() // 1_000_000)
                    if issues_numbers:
                        queue._counter.restart(db)
            except BaseException:
                connection.close()
                raise
        return queue

    def close(self) -> None:
        with self._lock:
            self._connection.close()

    @contextmanager
    def transaction(self, *, writes: bool = True) -> Iterator[sqlite3.Connection]:
        """Yield the database inside a transaction, which is committed and synced at the end of the block."""
        with self._lock, _as_os_error(self.folder / DATABASE), self._connection as connection:
            connection.execute("BEGIN IMMEDIATE" if writes else "BEGIN")
            yield connection

    def rows(self, query: str, values: Sequence[object] | Mapping[str, object] = ()) -> list[Any]:
        """Run an SQL query that only reads the queue's database, and return all rows."""
        with self.transaction(writes=False) as db:
            return db.execute(query, values).fetchall()

    def take_number(self, kind: BatchKey, limits: BacklogLimits) -> tuple[bytes, int]:
        """Reserve an unused watermark for the next image, and return the seed and number from which it is made.

        Raise BacklogFullError if the queue is full.
        """
        with self.transaction() as db:
            self._check_limits(db, limits)
            return self._counter.take(db, kind.encode(), time.time_ns() // 1_000_000)

    def add(self, entry: QueuedImage, limits: BacklogLimits, *, now_ms: int) -> None:
        """Add an image to the queue durably. Raise BacklogFullError if the queue is full."""
        with self.transaction() as db:
            self.insert(db, entry, limits, now_ms=now_ms)

    def insert(
        self, db: sqlite3.Connection, entry: QueuedImage, limits: BacklogLimits, *, now_ms: int
    ) -> None:
        """Add an image to the registration queue, inside the caller's transaction `db`.

        An image that was already labelled as AI-generated (`entry.is_resent`) is skipped if the same file is
        queued already, and that entry makes at least as much of it public.
        """
        record = entry.record
        if entry.is_resent:
            kinds = db.execute("SELECT kind FROM images WHERE file_hash = ?", (record.file_hash,)).fetchall()
            wanted = entry.kind.publication.openness
            if any(BatchKey.decode(kind).publication.openness >= wanted for (kind,) in kinds):
                return
        self._check_limits(db, limits)
        row = (entry.kind.encode(), entry.seed, record.generator_index, *entry.size)
        image = db.execute(
            "INSERT INTO images VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL, NULL, NULL)",
            (*row, record.pixel_hash, record.file_hash, entry.phash, now_ms),
        ).lastrowid
        if entry.is_resent:
            db.execute("UPDATE images SET batch = -id WHERE id = ?", (image,))
        if entry.file is not None:
            db.execute("INSERT INTO files VALUES (?, ?)", (image, entry.file))
        _count(db, images=1, file_bytes=len(entry.file or b""))

    def add_file(self, image: int, content: bytes) -> None:
        """Store the file to upload for the queued image with the id `image`, unless one is stored already."""
        with self.transaction() as db:
            if db.execute("INSERT OR IGNORE INTO files VALUES (?, ?)", (image, content)).rowcount:
                _count(db, file_bytes=len(content))

    def _check_limits(self, db: sqlite3.Connection, limits: BacklogLimits) -> None:
        images, file_bytes = db.execute("SELECT images, file_bytes FROM counter").fetchone()
        if images >= limits.images:
            reached = f"{images} images are waiting to be registered, and the limit is {limits.images}"
        elif file_bytes >= limits.file_bytes:
            reached = f"{file_bytes} bytes of files are waiting to be uploaded, and the limit is {limits.file_bytes}"
        else:
            return
        raise BacklogFullError(
            f"The backlog is full: {reached}", advice="check that the node is running and accepts this key"
        )

    def count(self) -> int:
        """Return the number of queued images."""
        return int(self.rows("SELECT images FROM counter")[0][0])

    def oldest_ms(self) -> int | None:
        """Return the Unix time in milliseconds at which the oldest image was queued; None if the queue is empty."""
        rows = self.rows("SELECT time_ms FROM images ORDER BY id LIMIT 1")
        return int(rows[0][0]) if rows else None

    def newest(self) -> int:
        """Return the id of the image that was added last; 0 if the queue is empty."""
        return self.rows("SELECT max(id) FROM images")[0][0] or 0

    def gather(self, *, age_ms: int, now_ms: int, up_to: int = 0) -> tuple[PendingBatch, ...]:
        """Put the queued images that have waited long enough into batches, and return all batches, oldest first.

        Images that can share a batch wait together. They become a batch once the first of them is `age_ms`
        old, or has an id of at most `up_to`. However, they keep waiting until a node has acknowledged the
        previous batch with the same model, privacy level and image size. Thus a node outage produces a few
        large batches instead of many small ones. A batch's id is that of its first image.
        """
        with self.transaction() as db:
            due = db.execute(
                "SELECT min(id), kind, seed, number / :run, width, height FROM images WHERE batch IS NULL "
                "AND kind NOT IN (SELECT kind FROM images WHERE id = batch AND statement IS NULL) "
                "GROUP BY 2, 3, 4, 5, 6 HAVING abs(:now - min(time_ms)) >= :age OR min(id) <= :up_to",
                {"run": RUN_NUMBERS, "now": now_ms, "age": age_ms, "up_to": up_to},
            ).fetchall()
            db.executemany(
                "UPDATE images SET batch = ? WHERE batch IS NULL AND kind = ? AND seed = ? "
                "AND number / ? = ? AND width = ? AND height = ?",
                [(*row[:3], RUN_NUMBERS, *row[3:]) for row in due],
            )
            return _batches(db)

    def gather_range(self, first: int, last: int) -> PendingBatch | None:
        """Form a batch from the queued images with the ids `first` to `last`, and return it.

        Only the images that can be registered together with image `first` are included. If that image already
        starts a batch, the batch stays unchanged. Return None if no batch starts with that image, or if a
        node has already accepted the batch.
        """
        with self.transaction() as db:
            db.execute(
                "UPDATE images SET batch = :first WHERE batch IS NULL AND id BETWEEN :first AND :last "
                "AND (kind, seed, number / :run, width, height) = "
                "(SELECT kind, seed, number / :run, width, height FROM images WHERE id = :first AND batch IS NULL)",
                {"first": first, "last": last, "run": RUN_NUMBERS},
            )
            return next((batch for batch in _batches(db, first, first) if not batch.statements), None)

    def oldest_ungathered(self) -> tuple[int, int] | None:
        """Return the id and queueing time (Unix ms) of the oldest image that is in no batch yet, or None."""
        rows = self.rows("SELECT id, time_ms FROM images WHERE batch IS NULL ORDER BY id LIMIT 1")
        return rows[0] if rows else None

    def images_of(self, batch: PendingBatch) -> list[tuple[Record, bytes]]:
        """Return the record and the perceptual hash of each image of a batch, in order."""
        query = "SELECT pixel_hash, file_hash, number, look FROM images WHERE batch = ? ORDER BY id"
        return [
            (Record(pixel_hash=pixels, file_hash=file, generator_index=number, cluster=NO_CLUSTER), phash)
            for pixels, file, number, phash in self.rows(query, (batch.id,))
        ]

    def keep_places(self, batch: PendingBatch, places: Sequence[tuple[bytes | None, int]]) -> None:
        """Save where each image of a batch was registered, after the batch was sent to a node.

        `places` has one pair for each image: the id of the statement that registers it (None if there is none
        yet), and its position in that statement.
        """
        with self.transaction() as db:
            rows = db.execute(
                "SELECT id, statement, record FROM images WHERE batch = ? ORDER BY id", (batch.id,)
            ).fetchall()
            db.executemany(
                "UPDATE images SET statement = ?, record = ? WHERE id = ?",
                [(*place, row[0]) for row, place in zip(rows, places, strict=True) if row[1:] != place],
            )

    def find(self, file_hash: bytes) -> tuple[bytes | None, int | None] | None:
        """Return the statement id and record number under which a queued image was registered.

        Return (None, None) if it has not been delivered yet, and None if it is not in the queue.
        """
        query = "SELECT statement, record FROM images WHERE file_hash = ? ORDER BY id LIMIT 1"
        return next(iter(self.rows(query, (file_hash,))), None)

    def files_of(self, batch: PendingBatch, *, after: int, size_bytes: int) -> list[tuple[int, bytes, bytes]]:
        """Return a batch's next files to upload, about `size_bytes` in total, as (image id, file hash, content).

        Only images with an id above `after` are included.
        """
        found = []
        with self.transaction(writes=False) as db:
            query = (
                "SELECT id, file_hash, content FROM images JOIN files ON image = id "
                "WHERE batch = ? AND id > ? ORDER BY id"
            )
            with closing(db.execute(query, (batch.id, after))) as rows:
                while size_bytes > 0 and (row := rows.fetchone()):
                    found.append(row)
                    size_bytes -= len(row[2])
        return found

    def remove_files(self, images: Iterable[int]) -> None:
        """Delete the file contents that were kept for uploading the images with these ids. The images stay queued."""
        with self.transaction() as db:
            _remove_files(db, images)

    def remove(self, batch: PendingBatch) -> None:
        """Delete a batch and its images from the queue."""
        with self.transaction() as db:
            _remove_images(
                db, [row[0] for row in db.execute("SELECT id FROM images WHERE batch = ?", (batch.id,))]
            )

    def remove_images(self, images: Sequence[int]) -> None:
        """Delete the images with these ids from the queue."""
        with self.transaction() as db:
            _remove_images(db, images)

    def shred(self, file_hash: bytes) -> None:
        """Securely delete the queue's stored copies of the image file with this hash. The image stays queued."""
        with self.transaction() as db:
            db.execute("PRAGMA secure_delete = ON")
            images = db.execute("SELECT id FROM images WHERE file_hash = ?", (file_hash,)).fetchall()
            _remove_files(db, [row[0] for row in images])
            db.execute("DELETE FROM results WHERE file_hash = ?", (file_hash,))
        with self._lock, _as_os_error(self.folder / DATABASE):
            self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def _batches(db: sqlite3.Connection, first: int = 1, last: int = 2**62) -> tuple[PendingBatch, ...]:
    """Return the queue's batches whose ids are between `first` and `last`, oldest first."""
    rows = db.execute(
        "SELECT batch, kind, seed, width, height, group_concat(DISTINCT hex(statement)) FROM images "
        "WHERE batch BETWEEN ? AND ? GROUP BY batch ORDER BY batch",
        (first, last),
    )
    return tuple(
        PendingBatch(
            id=batch,
            kind=BatchKey.decode(kind),
            seed=seed,
            size=(width, height),
            statements=tuple(bytes.fromhex(text) for text in statements.split(",") if text),
        )
        for batch, kind, seed, width, height, statements in rows
    )


def _remove_images(db: sqlite3.Connection, images: Sequence[int]) -> None:
    _remove_files(db, images)
    removed = db.executemany("DELETE FROM images WHERE id = ?", [(image,) for image in images]).rowcount
    _count(db, images=-removed)


def _remove_files(db: sqlite3.Connection, images: Iterable[int]) -> None:
    size_bytes = 0
    for image in images:
        if row := db.execute("SELECT length(content) FROM files WHERE image = ?", (image,)).fetchone():
            db.execute("DELETE FROM files WHERE image = ?", (image,))
            size_bytes += row[0]
    _count(db, file_bytes=-size_bytes)


def _count(db: sqlite3.Connection, *, images: int = 0, file_bytes: int = 0) -> None:
    db.execute("UPDATE counter SET images = images + ?, file_bytes = file_bytes + ?", (images, file_bytes))


@contextmanager
def _as_os_error(database: Path) -> Iterator[None]:
    """Convert SQLite errors, such as a full disk or a damaged database, to OSError."""
    try:
        yield
    except sqlite3.Error as error:
        raise OSError(f"{database}: {error}") from error
