"""The data directory's memory of what facechain has learned about images, by the hashes of their pixels and files.

The index is a set of rows, each with a key, a `Fact` and a value. Facts are only added, and one that clears another
is a row of its own, so the order in which processes write does not matter. Whoever writes an image adds its facts
first, so that no crash leaves a finished file unknown.

The file is an SQLite database with a rollback journal, since a write-ahead log does not work on a disk that several
hosts share. It reveals who was in a training set, so only its owner can read it.

Source: ``docs/formats.md``, section "Image index".
"""

import logging
import os
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import batched, chain
from pathlib import Path
from typing import Final, Self

from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Command, Step
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict
from facechain.system.command_lines import join_words
from facechain.system.data_dir import PRIVATE_MODE, DataDir, usual_data_dir
from facechain.system.errors import ExplainedError
from facechain.system.file_access import open_descriptor
from facechain.system.files.synced import make_folders
from facechain.system.fork_barrier import lock_that_delays_forks

VERSION: Final = 1
APPLICATION_ID: Final = b"FCIX"
"""SQLite keeps these bytes in the file's header, by which a copy is recognised as secret."""
KEY_BYTES: Final = 16
"""How much of a hash is kept as a key."""
BUSY_SECONDS: Final = 120.0
"""How long a process waits for another one's write. The images of the largest data set take a few seconds."""

_KEYS_PER_QUERY: Final = 10_000
_DAMAGE: Final = ("SQLITE_CORRUPT", "SQLITE_NOTADB")
_SCHEMA: Final = f"""
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS facts (key BLOB, fact INTEGER, value BLOB, PRIMARY KEY (key, fact, value)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS folders (folder TEXT PRIMARY KEY, stamp TEXT) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS batches (
    folder TEXT, entry TEXT, name BLOB, changed_ns INTEGER, stamp TEXT, signer BLOB, sequence INTEGER,
    PRIMARY KEY (folder, entry)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS batches_by_name ON batches (name);
CREATE INDEX IF NOT EXISTS batches_by_time ON batches (folder, changed_ns);
CREATE INDEX IF NOT EXISTS batches_by_signer ON batches (signer, sequence);
CREATE INDEX IF NOT EXISTS unfinished_batches ON batches (stamp) WHERE stamp IS NOT NULL;
PRAGMA application_id = {int.from_bytes(APPLICATION_ID)};
PRAGMA user_version = {VERSION};
COMMIT;
"""
"""`client.submitting.outbox.batch_index` describes the tables `folders` and `batches`."""

_log: Final = logging.getLogger(__name__)
_connected: Final = lock_that_delays_forks()


class Fact(IntEnum):
    """What a row says about its key, which is the hash of an image unless stated otherwise. The numbers are stored."""

    REAL = 1
    GENERATED = 2
    """facechain generated the image, which clears `REAL`."""
    SHEET = 3
    """It is a sheet of real faces."""
    UNFILTERED = 4
    """It may be a copy of a face in the data set whose digest, in hex, is the value."""
    FILTERED = 5
    """It has passed a sufficient filter, which clears `UNFILTERED`."""
    SAME_AS = 6
    """facechain made it from the image whose pixel hash is the value, or the other way round."""
    SHOWS = 7
    """It is a chart with the image whose pixel hash is the value."""
    ORPHANED = 8
    """It is a crop whose photograph is gone. The value is the command that asks what to do about that."""
    ADDED = 9
    """The key stands for a list of images that need not be added again."""
    RUN = 10
    """The key is the hash of a generator or the digest of a data set, and the value the folder of a run with it."""
    DATA = 11
    """The key is the digest of a data set, and the value a place where it has been."""
    WEAK_FOR_PEOPLE = 12
    """The key is the hash of a private generator whose ε for a person is above the limit."""
    IN_BATCH = 13
    """The key is a pixel hash, a manifest's hash, an id or a private seed's commitment of the batch in the value."""
    GAPS = 14
    """The key is the hash of a generator, of which the batch in the value may lack faces that resemble its data."""
    PUBLIC_GENERATOR = 15
    PUBLIC_SEED = 16
    """The key is the commitment of a seed that was published on the network in the value."""
    STAGE = 17
    """The key is the artifact of a signed stage, and the value says under which name it was registered."""


type Row = tuple[bytes, Fact, bytes]
type Rows = Mapping[bytes, Sequence[tuple[int, bytes]]]
"""The facts and values of some keys."""


class ImageIndexError(ExplainedError):
    """The index cannot be read, so nothing can be checked against it."""

    exit_code = ExitCode.FAILED


@dataclass(slots=True, kw_only=True)
class Known:
    """What is known about one image, including what it inherits."""

    is_real: bool = False
    is_sheet: bool = False
    is_filtered: bool = False
    unfiltered_data: set[str] = field(default_factory=set)
    """The digests of the data sets with which it still has to be compared."""
    related: set[bytes] = field(default_factory=set)
    """The pixel hashes of the other images that it shows, or that facechain made it from or into."""

    @property
    def explains_label(self) -> bool:
        """Whether this says more than a file's own label that it is unfiltered, and so takes that label's place."""
        return self.is_filtered or bool(self.unfiltered_data)


def rows_of(fact: Fact, keys: Iterable[bytes], value: bytes = b"") -> Iterator[Row]:
    return ((key, fact, value) for key in keys)


def copy_rows(pairs: Iterable[tuple[bytes, bytes]]) -> Iterator[Row]:
    """Yield the rows that join images to the copies that facechain made of them, given as pairs of pixel hashes."""
    for original, copy in pairs:
        if original != copy:
            yield from ((original, Fact.SAME_AS, copy), (copy, Fact.SAME_AS, original))


def unfiltered_rows(images: Collection[bytes], verdict: GeneratorVerdict) -> Iterator[Row]:
    """Yield the rows that say with which data sets these images have yet to be compared reliably."""
    is_in_doubt = verdict.is_unreliable and verdict.model_reveals_faces
    for data in verdict.unfiltered_data or [UNKNOWN_DATA] * is_in_doubt:
        yield from rows_of(Fact.UNFILTERED, images, data.encode())


def insert(database: sqlite3.Connection, rows: Iterable[Row]) -> None:
    """Add rows within the caller's transaction. In the order of their keys, each page is written only once."""
    ordered = sorted((key[:KEY_BYTES], fact.value, value) for key, fact, value in rows)
    database.executemany("INSERT OR IGNORE INTO facts VALUES (?, ?, ?)", ordered)


def select(database: sqlite3.Connection, keys: Iterable[bytes], facts: Collection[Fact]) -> Rows:
    """Return the rows with these facts, by the keys as they were given. Keys without any are left out."""
    given, found = {key[:KEY_BYTES]: key for key in keys}, defaultdict(list)
    wanted = ",".join(str(fact.value) for fact in facts)
    for some in batched(sorted(given), _KEYS_PER_QUERY, strict=False):
        query = f"SELECT * FROM facts WHERE key IN ({','.join('?' * len(some))}) AND +fact IN ({wanted})"  # noqa: S608 - only placeholders and numbers
        for key, fact, value in database.execute(query, some):
            found[given[key]].append((fact, value))
    return dict(found)


class ImageIndex:
    """The index of one data directory. It keeps no connection open, so any thread or child process may use it."""

    def __init__(self, data_dir: Path) -> None:
        self.path = DataDir(root=data_dir).image_index
        self._has_warned = False

    @classmethod
    def usual(cls) -> Self:
        """Return the index that a command without `--data-dir` uses."""
        return cls(usual_data_dir())

    @contextmanager
    def opened(self, *, in_memory: bool = False) -> Iterator[sqlite3.Connection]:
        """Yield a connection, and commit what was written through it. A missing index is created.

        With `in_memory`, the connection is to a copy that is discarded, for a directory that cannot be written.

        Raises:
            ImageIndexError: the file is damaged, or of a later release.
            OSError: it cannot be opened or written.
        """
        try:
            with _connected, closing(self._connect(in_memory=in_memory)) as database, database:
                # Otherwise a power cut could bring back the journal, which would undo the last transaction.
                database.execute("PRAGMA synchronous = EXTRA")
                if not (version := database.execute("PRAGMA user_version").fetchone()[0]):
                    database.executescript(_SCHEMA)
                elif version != VERSION:
                    raise ImageIndexError(f"{self.path} is of a later release", advice="upgrade facechain")
                yield database
        except sqlite3.Error as error:
            if not getattr(error, "sqlite_errorname", "").startswith(_DAMAGE):
                raise OSError(f"cannot use {self.path}: {error}") from error
            aside = Command(join_words(["mv", str(self.path), f"{self.path}.damaged"]))
            raise ImageIndexError(
                f"{self.path} is damaged, so facechain cannot tell which images are private",
                advice=Step(
                    "restore it from a copy, or set it aside with ",
                    aside,
                    ". It is then built again from the outbox, and from each run that `produce` opens",
                ),
            ) from error

    def _connect(self, *, in_memory: bool) -> sqlite3.Connection:
        if in_memory:
            copy = sqlite3.connect(":memory:")
            if os.path.exists(self.path):  # noqa: PTH110 - it never raises
                with closing(sqlite3.connect(self.path, timeout=BUSY_SECONDS)) as stored:
                    stored.backup(copy)
            return copy
        if not self.path.exists():
            make_folders(self.path.parent, mode=PRIVATE_MODE)
            os.close(open_descriptor(self.path, os.O_CREAT | os.O_WRONLY, 0o600))
        return sqlite3.connect(self.path, timeout=BUSY_SECONDS, isolation_level="IMMEDIATE")

    def add(self, *rows: Iterable[Row]) -> None:
        """Add rows in one transaction, which is on the disk when this returns.

        A failure is only logged, because nothing can be submitted from a data directory that cannot be written.
        """
        if not (listed := list(chain(*rows))):
            return
        try:
            with self.opened() as database:
                insert(database, listed)
        except (OSError, ImageIndexError) as error:
            if not self._has_warned:
                _log.warning(
                    "warning: the data directory will not recognise copies of these images: %s", error
                )
            self._has_warned = True

    def add_once(self, key: bytes, rows: Callable[[], Iterable[Row]]) -> None:
        """Add the many rows for which `key` stands, unless this index has them."""
        with suppress(OSError, ImageIndexError), self.opened() as database:  # `add` reports it
            if select(database, [key], [Fact.ADDED]):
                return
        self.add(rows(), [(key, Fact.ADDED, b"")])

    def forget(self, fact: Fact, keys: Iterable[bytes]) -> None:
        """Remove a fact whose cause has gone."""
        if rows := [(key[:KEY_BYTES], fact.value) for key in keys]:
            with suppress(OSError), self.opened() as database:
                database.executemany("DELETE FROM facts WHERE key = ? AND fact = ?", rows)

    def find(self, keys: Iterable[bytes], *facts: Fact) -> Rows:
        """Return the rows with these keys and facts.

        A command that had no `--data-dir` has written to the usual index, so that one is asked too.
        """
        keys, found = list(keys), dict[bytes, Sequence[tuple[int, bytes]]]()
        for index in {each.path: each for each in (self, self.usual())}.values():
            if keys and os.path.isfile(index.path) and index.path.stat().st_size:  # noqa: PTH113 - it never raises
                with index.opened() as database:
                    rows = select(database, keys, facts)
                found |= {key: [*found.get(key, ()), *some] for key, some in rows.items()}
        return found

    def values(self, key: bytes, fact: Fact) -> list[bytes]:
        return [value for _, value in self.find([key], fact).get(key, ())]

    def look_up(self, images: Sequence[Collection[bytes]]) -> dict[int, Known]:
        """Return what is known about images, by their positions. Each is given as its pixel hash and its file hash.

        Images about which nothing is known are left out.
        """
        facts = (Fact.REAL, Fact.SHEET, Fact.UNFILTERED, Fact.FILTERED, Fact.SAME_AS, Fact.SHOWS)
        rows, asked = dict[bytes, Sequence[tuple[int, bytes]]](), set[bytes]()
        keys = set(chain.from_iterable(images))
        while keys:
            asked |= keys
            rows |= (found := self.find(keys, *facts))
            links = (row for some in found.values() for row in some if row[0] in {Fact.SAME_AS, Fact.SHOWS})
            keys = {value for _, value in links} - asked
        if any(fact == Fact.REAL for some in rows.values() for fact, _ in some):
            for key, some in self.find(asked, Fact.GENERATED).items():
                rows[key] = [*rows.get(key, ()), *some]
        return {at: _known(keys, rows) for at, keys in enumerate(images) if any(key in rows for key in keys)}


def _known(keys: Collection[bytes], rows: Rows, *, is_shown: bool = False) -> Known:
    """Combine the facts about an image and its copies, and then add those about the images that it shows."""
    same, waiting, values = set(keys), list(keys), defaultdict[int, set[bytes]](set)
    while waiting:
        for fact, value in rows.get(waiting.pop(), ()):
            values[fact].add(value)
            if fact == Fact.SAME_AS and value not in same:
                same.add(value)
                waiting.append(value)
    is_filtered = Fact.FILTERED in values
    known = Known(
        is_real=Fact.REAL in values and Fact.GENERATED not in values,
        is_sheet=Fact.SHEET in values,
        is_filtered=is_filtered,
        unfiltered_data=set() if is_filtered else {value.decode() for value in values[Fact.UNFILTERED]},
        related=same.difference(keys),
    )
    for key in () if is_shown else values[Fact.SHOWS]:
        shown = _known([key], rows, is_shown=True)
        known.is_sheet |= shown.is_real
        known.unfiltered_data |= shown.unfiltered_data
        known.related |= {key, *shown.related}
    return known
