"""Finds all perceptual hashes within a Hamming distance of a query, while reading only a few percent of them.

This is multi-index hashing (Norouzi, Punjani and Fleet, "Fast Search in Hamming Space with Multi-Index
Hashing", 2012). Each hash is cut into 12 pieces, and each piece is the key in one look-up table. If two
hashes differ in at most 48 bits, then one of their pieces differs in at most 4 bits. Looking up every key
within 4 bits of the query's pieces therefore misses nothing.

A graph of near neighbours (HNSW) would miss some copies, and could not drop the images of a reorganised
block.
"""

from functools import cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

Hashes = NDArray[np.uint64]
"""256-bit perceptual hashes, as an array of shape (n, 4)."""

KEYS_PER_WORD: Final = 3
TABLES: Final = 4 * KEYS_PER_WORD
KEY_BITS_MAX: Final = 21
KEY_RADIUS_MAX: Final = 5
"""Maximum number of bits by which a look-up table's key may differ from the matching part of the query hash.

A search that must tolerate more is done by comparing every hash, which is then cheaper.
"""

HASHES_PER_CANDIDATE: Final = 8
"""How many hashes a plain scan compares in the time it takes to check one that the look-up tables suggest.

The search uses this ratio to choose the faster method.
"""

CANDIDATES_AT_ONCE: Final = 16_384


class MultiIndex:
    """Look-up tables that find similar perceptual hashes in a fixed array without comparing all of them.

    The tables take 48 bytes per hash, plus up to 100 MB for their buckets.
    """

    def __init__(self, hashes: Hashes) -> None:
        self._hashes = hashes
        count = len(hashes)
        self._bits = min(KEY_BITS_MAX, max(1, count.bit_length() - 1))
        self._rows = np.empty((TABLES, count), np.uint32)
        """For each look-up table, the row numbers of all hashes, sorted by the bits that the table uses as its key."""
        self._starts = np.zeros((TABLES, (1 << self._bits) + 1), np.uint32)
        """For each look-up table and key, the position at which the list of hashes with that key begins.

        The positions refer to `_rows`, which has these lists for all tables, read as one flat array.
        """
        for table in range(TABLES):
            self._fill(table)

    def _fill(self, table: int) -> None:
        keys = self._keys(self._hashes, table)
        self._starts[table, 1:] = np.bincount(keys, minlength=1 << self._bits).cumsum()
        self._starts[table] += table * len(keys)
        keys <<= 32
        keys |= np.arange(len(keys), dtype=np.uint32)
        keys.sort()
        np.copyto(self._rows[table], keys, casting="unsafe")

    def _keys(self, hashes: Hashes, table: int) -> NDArray[np.int64]:
        """Return the bits of each hash that serve as its key in look-up table number `table`."""
        word, part = divmod(table, KEYS_PER_WORD)
        keys = hashes[:, word] >> np.uint64(part * KEY_BITS_MAX)
        keys &= np.uint64((1 << self._bits) - 1)
        return keys.view(np.int64)

    def within(self, phash: bytes, max_distance: int) -> tuple[NDArray[np.uint32], NDArray[np.uint32]] | None:
        """Find the hashes that differ from the perceptual hash `phash` in at most `max_distance` bits.

        Returns their row numbers, which may repeat, and their distances. Returns None instead if comparing
        every hash would be faster than using the tables.
        """
        if max_distance // TABLES > KEY_RADIUS_MAX:
            return None
        wanted = np.frombuffer(phash, np.uint64).reshape(1, 4)
        buckets = []
        for table in range(TABLES):
            # If every key differed in more than its radius, the sum would exceed the distance.
            around = _flips(self._bits, (max_distance - table) // TABLES) ^ self._keys(wanted, table)
            buckets.append(around + table * self._starts.shape[1])
        probed = np.concatenate(buckets)
        starts = self._starts.take(probed).astype(np.intp)
        sizes = self._starts.take(probed + 1) - starts
        ends = sizes.cumsum()
        if ends[-1] * HASHES_PER_CANDIDATE > len(self._hashes):
            return None
        rows = self._rows.take(np.repeat(starts + sizes - ends, sizes) + np.arange(ends[-1]))
        distances = self._distances(rows, wanted)
        near = distances <= max_distance
        return rows[near], distances[near]

    def _distances(self, rows: NDArray[np.uint32], wanted: Hashes) -> NDArray[np.uint32]:
        distances = np.empty(len(rows), np.uint32)
        repeated = np.tile(wanted, (min(len(rows), CANDIDATES_AT_ONCE), 1))
        for start in range(0, len(rows), CANDIDATES_AT_ONCE):
            hashes = self._hashes.take(rows[start : start + CANDIDATES_AT_ONCE], axis=0)
            hashes ^= repeated[: len(hashes)]
            # The multiplication sums four bytes into the top one. A candidate shares key bits, so the sum is
            # below 256.
            counts = np.bitwise_count(hashes).view(np.uint32)[:, 0]
            distances[start : start + len(hashes)] = (counts * np.uint32(0x01010101)) >> 24
        return distances


@cache
def _flips(bits: int, radius: int) -> NDArray[np.intp]:
    """Return all `bits`-bit integers that have at most `radius` bits set."""
    return np.flatnonzero(np.bitwise_count(np.arange(1 << bits, dtype=np.uint32)).astype(np.int8) <= radius)
