"""The runs of the record index: which blocks' records are sorted together, and what the chain commits to of each.

Owns the rule by which runs become one, the Merkle tree over a run's pixel hashes, and the root over all runs. A run
covers a range of heights. Everything is a function of the heights and records of the chain alone. The hashes stay with
whoever keeps the records; absence under these roots is proven in :mod:`.absence`.

Source: ``docs/protocol.md``, section "Record index"; ``docs/adr/0018-proof-of-absence.md``.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol, Self

from .base import merkle
from .base.errors import DecodeError
from .base.hashing import HASH_BYTES, tagged_hash
from .base.kv import MissingNode, Nodes

FAN: Final = 8
"""Runs of one level that become one of the next."""

MAX_RUN_ROWS: Final = 3 << 18
"""Records up to which runs are merged: bounds the pause and the memory of the block that merges."""

LEAF_HASHES: Final = 16
"""Pixel hashes that a leaf begins with; the first of the next leaf follows, so that a gap has both its ends in one."""

LEAF_BYTES_MAX: Final = (LEAF_HASHES + 1) * HASH_BYTES

INDEX_TAG: Final = "facechain/record-index/v1"

EMPTY_ROOT: Final = merkle.EMPTY_ROOT
"""Root of a chain without records, and of every chain whose rules do not commit to them."""

_SIZE_KEY: Final = b"size"
_SIZE_BYTES: Final = 4
_ENTRY: Final = struct.Struct(">BQQQ32s")

ENTRY_BYTES: Final = _ENTRY.size


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """Records of a range of blocks, to be sorted together."""

    level: int
    first: int
    """Height of the first block whose records are in it."""
    last: int
    """Height of the last block whose records are in it."""
    rows: int

    @classmethod
    def of_block(cls, height: int, rows: int) -> Self:
        """Return the run that a block adds."""
        return cls(level=0, first=height, last=height, rows=rows)

    @classmethod
    def over(cls, group: Sequence[Run]) -> Self:
        """Return the run that a group of adjacent runs becomes."""
        rows = sum(run.rows for run in group)
        return cls(level=group[0].level + 1, first=group[0].first, last=group[-1].last, rows=rows)

    def __str__(self) -> str:
        """Name the run for a person."""
        return f"run of heights {self.first} to {self.last}"


def is_due(group: Sequence[Run]) -> bool:
    """Tell whether the last `FAN` runs are to become one."""
    return (
        len(group) == FAN
        and all(run.level == group[0].level for run in group)
        and sum(run.rows for run in group) <= MAX_RUN_ROWS
    )


@dataclass(frozen=True, slots=True)
class RootedRun:
    """A run and the Merkle root over its pixel hashes."""

    run: Run
    root: bytes

    def encode(self) -> bytes:
        """Return level u8, first and last height u64, rows u64, root."""
        run = self.run
        return _ENTRY.pack(run.level, run.first, run.last, run.rows, self.root)

    @classmethod
    def decode(cls, data: bytes) -> RootedRun:
        """Read what `encode` wrote; raises DecodeError."""
        if len(data) != ENTRY_BYTES:
            raise DecodeError("run", expected=f"{ENTRY_BYTES} bytes", got=f"{len(data)} bytes")
        level, first, last, rows, root = _ENTRY.unpack(data)
        return cls(Run(level=level, first=first, last=last, rows=rows), root)


# The tree over the hashes of a run.


def leaf_count(rows: int) -> int:
    """Return how many leaves a run of so many records has."""
    return -(-rows // LEAF_HASHES)


def leaf_hashes(hashes: bytes) -> list[bytes]:
    """Return the leaf hashes over a run's pixel hashes, joined in ascending order."""
    step = LEAF_HASHES * HASH_BYTES
    return [merkle.leaf_hash(hashes[start : start + LEAF_BYTES_MAX]) for start in range(0, len(hashes), step)]


def run_root(hashes: bytes) -> bytes:
    """Return the root over a run's pixel hashes, joined in ascending order, each as often as it is registered."""
    return merkle.root(leaf_hashes(hashes))


def sorted_hashes(hashes: Iterable[bytes]) -> bytes:
    """Return pixel hashes as a run has them."""
    return b"".join(sorted(hashes))


# All runs of a chain.


class RunSource(Protocol):
    """Whoever keeps the records of the blocks below the one that is being connected."""

    def runs(self) -> Sequence[Run]:
        """Return the runs of all those blocks, merged as far as they are due, oldest first."""
        ...

    def root(self, run: Run) -> bytes:
        """Return :func:`run_root` over the pixel hashes of a run."""
        ...


class NoRuns:
    """A source for whoever keeps no records: good for chains whose records were never merged."""

    def runs(self) -> Sequence[Run]:
        """Return nothing."""
        return ()

    def root(self, run: Run) -> bytes:
        """Raise MissingNode."""
        raise MissingNode(f"record index: expected the records of the {run}, got nothing that keeps them")


def extend(root: bytes, run: RootedRun) -> bytes:
    """Return the root over some runs and one more, from the root over the former."""
    return tagged_hash(INDEX_TAG, root, run.encode())


def index_root(runs: Iterable[RootedRun]) -> bytes:
    """Return the root over the runs of a chain, oldest first."""
    root = EMPTY_ROOT
    for run in runs:
        root = extend(root, run)
    return root


def stack_rows(runs: Iterable[RootedRun]) -> Iterator[tuple[bytes, bytes]]:
    """Yield what a :class:`RunStack` stores of all runs of a chain, oldest first, in ascending order of the keys."""
    root, size = EMPTY_ROOT, 0
    for run in runs:
        root = extend(root, run)
        yield _position_key(size), run.encode() + root
        size += 1
    if size:
        yield _SIZE_KEY, size.to_bytes(_SIZE_BYTES, "big")


class RunStack:
    """The runs that a state commits to, each stored with the root over it and those before it."""

    def __init__(self, nodes: Nodes) -> None:
        """Look at the bucket of a state."""
        self._nodes = nodes

    @property
    def size(self) -> int:
        """Number of runs."""
        return int.from_bytes(self._nodes.get(_SIZE_KEY) or b"", "big")

    def root(self) -> bytes:
        """Return the root over all runs; raises MissingNode."""
        return self._root_at(self.size)

    def runs(self) -> tuple[RootedRun, ...]:
        """Return all runs, oldest first; raises MissingNode."""
        return tuple(self._at(position) for position in range(self.size))

    def fill(self, source: RunSource) -> None:
        """Begin with all runs of a source: the records of blocks whose rules did not commit to them."""
        for key, value in stack_rows(RootedRun(run, source.root(run)) for run in source.runs()):
            self._nodes.put(key, value)

    def add(self, height: int, hashes: bytes, source: RunSource) -> None:
        """Merge what was due after the block before, then add a block's pixel hashes (joined, ascending).

        So the merged hashes are those of earlier blocks alone, which a source has in order already.
        """
        position = self.size
        tail: list[Run] = []
        while True:
            while position and len(tail) < FAN:
                position -= 1
                tail.insert(0, self._at(position).run)
            if not is_due(tail[-FAN:]):
                break
            tail[-FAN:] = [Run.over(tail[-FAN:])]
        own = RootedRun(Run.of_block(height, len(hashes) // HASH_BYTES), run_root(hashes))
        kept = position + len(tail)
        if kept == self.size:
            self._replace(kept, [own])
        else:
            self._replace(kept - 1, [RootedRun(tail[-1], source.root(tail[-1])), own])

    def _replace(self, position: int, runs: Sequence[RootedRun]) -> None:
        """Put runs at a position, in place of all that is there and above."""
        root, size = self._root_at(position), self.size
        for number, run in enumerate(runs, start=position):
            root = extend(root, run)
            self._nodes.put(_position_key(number), run.encode() + root)
        end = position + len(runs)
        for number in range(end, size):
            self._nodes.delete(_position_key(number))
        self._nodes.put(_SIZE_KEY, end.to_bytes(_SIZE_BYTES, "big"))

    def _stored(self, position: int) -> bytes:
        value = self._nodes.get(_position_key(position))
        if value is None or len(value) != ENTRY_BYTES + HASH_BYTES:
            raise MissingNode(f"record index: expected run number {position}, got {value!r}")
        return value

    def _at(self, position: int) -> RootedRun:
        return RootedRun.decode(self._stored(position)[:ENTRY_BYTES])

    def _root_at(self, size: int) -> bytes:
        return self._stored(size - 1)[ENTRY_BYTES:] if size else EMPTY_ROOT


def _position_key(position: int) -> bytes:
    return position.to_bytes(_SIZE_BYTES, "big")
