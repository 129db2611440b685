"""Defines the facts that facechain remembers about images, and the table in which they are stored.

Each row has a key, a fact and a value. A fact that clears another is a row of its own, so the order in which
processes write does not matter, and two tables can be merged.

Source: ``docs/formats.md``, section "Known images".
"""

import sqlite3
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import batched
from typing import Final

from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict

KEY_BYTES: Final = 16
"""How much of a hash is kept as a key."""
KEYS_AT_ONCE: Final = 10_000
"""How many keys or images are looked up together, which bounds the memory that a large batch needs."""
ROWS_AT_ONCE: Final = 100_000
"""How many rows are sorted and written together."""
FACTS_TABLE: Final = (
    "CREATE TABLE facts (key BLOB, fact INTEGER, value BLOB, PRIMARY KEY (key, fact, value)) WITHOUT ROWID;"
)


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
    """The key stands for a list of images that need not be added to this file again."""
    RUN = 10
    """The key is the hash of a generator or the digest of a data set, and the value the folder of a run with it."""
    DATA = 11
    """The key is the digest of a data set, and the value a place where it has been."""
    WEAK_FOR_PEOPLE = 12
    """The key is the hash of a private generator whose ε for a person is above the limit."""
    GAPS = 14
    """The key is the hash of a generator, of which the batch in the value may lack faces that resemble its data."""
    PUBLIC_GENERATOR = 15
    """The key is the hash of a generator that was published."""
    FINGERPRINT = 18
    """It is a real face whose perceptual hash is the value."""
    ANONYMIZED = 19
    """It is a result of `anonymize`. It stays private, but does not count as a copy of its photograph."""


type Row = tuple[bytes, int, bytes]
type Rows = Mapping[bytes, Sequence[tuple[int, bytes]]]
"""The facts and values of some keys."""


def rows_of(fact: int, keys: Iterable[bytes], value: bytes = b"") -> Iterator[Row]:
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
    """Add rows within the caller's transaction. In the order of their keys, fewer pages are written."""
    for some in batched(rows, ROWS_AT_ONCE, strict=False):
        ordered = sorted((key[:KEY_BYTES], int(fact), value) for key, fact, value in some)
        database.executemany("INSERT OR IGNORE INTO facts VALUES (?, ?, ?)", ordered)


def select(
    database: sqlite3.Connection, keys: Iterable[bytes], facts: Collection[int], table: str = "facts"
) -> Rows:
    """Return the rows with these facts, by the keys as they were given. Keys without any are left out."""
    found, wanted = defaultdict(list), ",".join(str(int(fact)) for fact in facts)
    for some in batched(keys, KEYS_AT_ONCE, strict=False):
        given = {key[:KEY_BYTES]: key for key in some}
        query = f"SELECT * FROM {table} WHERE key IN ({','.join('?' * len(given))}) AND +fact IN ({wanted})"  # noqa: S608 - only constants, placeholders and numbers
        for key, fact, value in database.execute(query, sorted(given)):
            found[given[key]].append((fact, value))
    return dict(found)


def combined(parts: Iterable[Rows]) -> Rows:
    """Return the rows of several tables, each only once."""
    found = dict[bytes, Sequence[tuple[int, bytes]]]()
    for rows in parts:
        for key, some in rows.items():
            found[key] = list(dict.fromkeys([*found[key], *some])) if key in found else some
    return found
