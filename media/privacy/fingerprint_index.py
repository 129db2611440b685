"""Finds the real faces whose perceptual hashes are within `COPY_DISTANCE` bits of an image's.

A hash is cut into 16 pieces of 16 bits. Two hashes that differ in at most 15 bits agree in at least one piece, so
only the hashes that share a piece with the image are compared. For each value of each piece, the table `pieces` lists
the last eight bytes of the hashes that have it. Those bytes rule out nearly all of them, and lead to the whole hash.

Source: ``docs/formats.md``, section "Known images".
"""

import sqlite3
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import batched, pairwise
from typing import TYPE_CHECKING, Final

from facechain.media.pixels.perceptual_hashing import BLOCK, HASH_BYTES, hamming

from .facts import KEYS_AT_ONCE, Fact

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

COPY_DISTANCE: Final = BLOCK - 1
"""The most bits in which a real face that was saved again or resized may differ from its original."""

_TAIL_BYTES: Final = 8
"""The end of a hash has its highest frequencies, in which different faces agree least."""
_TAIL: Final = f"substr(value, {HASH_BYTES - _TAIL_BYTES + 1})"
_WITH_TAIL: Final = f"FROM facts WHERE fact = {Fact.FINGERPRINT:d} AND {_TAIL} = ?"
_PAIRS_AT_ONCE: Final = 2**20

PIECES_TABLE: Final = f"""
CREATE TABLE pieces (piece INTEGER PRIMARY KEY, tails BLOB);
CREATE INDEX tails ON facts ({_TAIL}) WHERE fact = {Fact.FINGERPRINT:d};
"""


def index_fingerprints(database: sqlite3.Connection, hashes: Collection[bytes]) -> None:
    """Add the pieces of the hashes that the table `facts` lacks. The caller then inserts their rows."""
    known = f"SELECT 1 {_WITH_TAIL} AND +value = ?"
    new = [each for each in hashes if not database.execute(known, (each[-_TAIL_BYTES:], each)).fetchone()]
    database.executemany(
        "INSERT INTO pieces VALUES (?, ?) ON CONFLICT DO UPDATE SET tails = CAST(tails || excluded.tails AS BLOB)",
        _tails_by_piece(new),
    )


def remove_fingerprints(database: sqlite3.Connection, hashes: Collection[bytes]) -> None:
    """Delete the rows and the pieces of stored hashes."""
    for each in hashes:
        database.execute(f"DELETE {_WITH_TAIL} AND +value = ?", (each[-_TAIL_BYTES:], each))
        for piece, tail in _tails_by_piece([each]):
            (stored,) = database.execute("SELECT tails FROM pieces WHERE piece = ?", (piece,)).fetchone()
            tails = list(map(bytes, batched(stored, _TAIL_BYTES, strict=True)))
            tails.remove(tail)
            database.execute("DELETE FROM pieces WHERE piece = ?", (piece,))
            if tails:
                database.execute("INSERT INTO pieces VALUES (?, ?)", (piece, b"".join(tails)))


def find_fingerprints(database: sqlite3.Connection, hashes: Sequence[bytes]) -> dict[bytes, set[bytes]]:
    """Return the stored hashes that are near each of `hashes`. Those without any are left out."""
    if not hashes or not database.execute("SELECT 1 FROM pieces LIMIT 1").fetchone():
        return {}
    found, query = defaultdict(set), f"SELECT value {_WITH_TAIL}"
    for at, tail in set(_near_tails(database, hashes)):
        for (stored,) in database.execute(query, (tail,)):
            if hamming(stored, hashes[at]) <= COPY_DISTANCE:
                found[hashes[at]].add(stored)
    return dict(found)


def _near_tails(database: sqlite3.Connection, hashes: Sequence[bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield the position of a hash with each stored tail that shares a piece with it, and is near its own tail."""
    import numpy as np

    pieces, own = _pieces_and_tails(hashes)
    for column in pieces:
        wanted, stored = column.tolist(), dict[int, bytes]()
        for some in batched(sorted(set(wanted)), KEYS_AT_ONCE, strict=False):
            query = f"SELECT * FROM pieces WHERE piece IN ({','.join('?' * len(some))})"  # noqa: S608 - only placeholders
            stored.update(database.execute(query, some))
        lists = [stored.get(piece, b"") for piece in wanted]
        counts = np.fromiter(map(len, lists), np.int64) // _TAIL_BYTES
        step = max(1, _PAIRS_AT_ONCE // max(1, int(counts.max())))
        for start in range(0, len(lists), step):
            tails = np.frombuffer(b"".join(lists[start : start + step]), np.uint64)
            places = np.repeat(np.arange(start, min(start + step, len(lists))), counts[start : start + step])
            for near in np.flatnonzero(np.bitwise_count(tails ^ own[places]) <= COPY_DISTANCE):
                yield int(places[near]), tails[near].tobytes()


def _tails_by_piece(hashes: Sequence[bytes]) -> Iterator[tuple[int, bytes]]:
    if not hashes:
        return
    import numpy as np

    pieces, tails = _pieces_and_tails(hashes)
    for column in pieces:
        order = np.argsort(column)
        values, starts = np.unique(column[order], return_index=True)
        joined, bounds = tails[order].tobytes(), [*(starts * _TAIL_BYTES).tolist(), None]
        yield from zip(values.tolist(), (joined[start:end] for start, end in pairwise(bounds)), strict=True)


def _pieces_and_tails(hashes: Sequence[bytes]) -> tuple[NDArray[np.uint32], NDArray[np.uint64]]:
    """Return the pieces of n hashes as (16, n), each with its number in the upper half, and their n tails.

    A piece is a diagonal of the 16 x 16 bits. Aligned faces agree in the low frequencies, so a row would put most of
    them into the same few lists.
    """
    import numpy as np

    joined = b"".join(hashes)
    rows = np.frombuffer(joined, ">u2").reshape(-1, BLOCK).T.astype(np.uint32)
    numbers = np.arange(BLOCK, dtype=np.uint32)[:, None]
    pieces = np.repeat(numbers << BLOCK, len(hashes), axis=1)
    for number, row in enumerate(rows):
        pieces |= row & (1 << (numbers + number) % BLOCK)
    return pieces, np.frombuffer(joined, np.uint64).reshape(len(hashes), -1)[:, -1]
