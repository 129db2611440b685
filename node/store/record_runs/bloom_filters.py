"""Speeds up look-ups of image hashes with Bloom filters.

The index of registered images consists of *runs*, sorted lists that each cover a range of blocks. Each run
gets a filter, so that a look-up can skip most runs. About one in 150 absent hashes is a false positive, which
costs one search of the run. Filters exist only in memory and are built lazily, at most one per look-up.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock
from typing import Final

from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table, height_key

from .row_layout import ROW_BYTES
from .run_directory_and_merges import DirectoryRun
from .update_and_lookup import checked_live_runs, chunk_rows

BITS_PER_ROW: Final = 12
FILTER_BYTES_MAX: Final = 1 << 25
"""Memory limit for all Bloom filters together, enough for the pixel and file hashes of 11 million images.

A part of the index whose filter does not fit is searched at every look-up.
"""

WORDS: Final = 4
"""Number of bits that each image hash sets in a Bloom filter.

The hashes are already random, so their first 32-bit words serve as the bit positions.
"""
_FIRST_WORDS: Final = struct.Struct(f"={WORDS}I")


class RunFilter:
    """A Bloom filter that tells whether an image hash may be in one run (sorted part) of the image index."""

    __slots__ = ("bits", "run", "size")

    def __init__(self, run: DirectoryRun) -> None:
        """Create an empty Bloom filter for `run`, a sorted list of image hashes. Call `read` to fill it before use."""
        self.run = run
        self.size = BITS_PER_ROW * run.rows
        self.bits = b""

    def may_have(self, words: Sequence[int]) -> bool:
        """Return whether this Bloom filter may contain an image hash. Call `read` first.

        `words` are the hash's leading bytes, as 32-bit integers.
        """
        for word in words:
            place = word % self.size
            if not self.bits[place >> 3] >> (place & 7) & 1:
                return False
        return True

    def read(self, reader: Reader, table: Table) -> None:
        """Fill the filter with the image hashes that `table` stores for this part (run) of the image index."""
        import numpy as np  # noqa: PLC0415

        bits, missing = np.zeros(self.size, np.bool_), self.run.rows
        for key, value in chunk_rows(reader, table, self.run):
            if len(value) % ROW_BYTES or key[8:] != value[-ROW_BYTES:]:
                break
            rows = np.frombuffer(value, np.uint32).reshape(-1, ROW_BYTES // 4)
            bits[rows[:, :WORDS] % self.size] = True
            missing -= len(rows)
        if missing:
            bits[:] = True  # the run is damaged: make every look-up read it and raise
        self.bits = np.packbits(bits, bitorder="little").tobytes()


@dataclass(frozen=True, slots=True)
class _TableFilters:
    """The Bloom filters for one table of the index of registered images.

    They are valid while the chain's tip and the table's size are unchanged.
    """

    tip_hash: bytes
    chunks: int
    filters: Sequence[RunFilter]
    """One Bloom filter for each run (sorted list of image hashes) in the table, oldest first."""


class RunFilters:
    """A thread-safe cache of the Bloom filters for a chain's index of registered images."""

    def __init__(self, *, bytes_max: int = FILTER_BYTES_MAX) -> None:
        """`bytes_max` limits the filters' total memory, and 0 disables them."""
        self._bytes_max = bytes_max
        self._lock = Lock()
        self._building = Lock()
        self._kept: dict[tuple[Table, int, bytes], RunFilter] = {}
        """The cached Bloom filters, by (database table, height of first block, hash of last block).

        Each filter covers the image hashes in a range of blocks. The last block's hash determines all images
        in that range.
        """
        self._present: dict[Table, _TableFilters] = {}

    def runs_with(
        self, reader: Reader, table: Table, digest: bytes, *, tip_hash: bytes
    ) -> list[DirectoryRun]:
        """Return the runs (sorted lists of hashes) in `table` that may contain the image hash `digest`, oldest first.

        The table stores the runs in chunks. Raises RunsDamaged if it has the wrong number of chunks.
        """
        words = _FIRST_WORDS.unpack_from(digest)
        possible, without_bits = list[DirectoryRun](), list[RunFilter]()
        for known in self._filters_at(reader, table, tip_hash).filters:
            if not known.bits:
                without_bits.append(known)
            elif not known.may_have(words):
                continue
            possible.append(known.run)
        if without_bits:
            self._read_one(without_bits, reader, table)
        return possible

    def _read_one(self, without_bits: Sequence[RunFilter], reader: Reader, table: Table) -> None:
        """Build one of the Bloom filters that are still empty: the first that fits the memory limit.

        Does nothing if another thread is already building one.
        """
        if self._building.acquire(blocking=False):
            try:
                with self._lock:
                    room = self._bytes_max - sum(len(kept.bits) for kept in self._kept.values())
                fitting = (known for known in without_bits if known.size // 8 <= room)
                if (known := next(fitting, None)) is not None:
                    known.read(reader, table)
            finally:
                self._building.release()

    def _filters_at(self, reader: Reader, table: Table, tip_hash: bytes) -> _TableFilters:
        present = self._present.get(table)
        if present and present.tip_hash == tip_hash and present.chunks == reader.count(table):
            return present
        runs = checked_live_runs(reader, table)
        names = [(table, run.first, reader.get(Table.ACTIVE, height_key(run.last)) or b"") for run in runs]
        with self._lock:
            known = [self._kept.get(name) or RunFilter(run) for name, run in zip(names, runs, strict=True)]
            others = {name: kept for name, kept in self._kept.items() if name[0] != table}
            self._kept = {**others, **dict(zip(names, known, strict=True))}
        found = _TableFilters(tip_hash, reader.count(table), known)
        self._present[table] = found
        return found
