"""The index of all registered pixel hashes, which makes it possible to prove that an image is not registered.

A sorted list can show that a hash is missing, but sorting all hashes again for each block would be slow. The
index therefore works like a log-structured merge tree. Each block that registers images adds a *run*: a
sorted list of their pixel hashes, with a Merkle tree over it. A new run has level 0. Eight adjacent runs of
one level are merged into one run of the next, so each run covers a range of blocks.

The chain state stores only each run's Merkle root and a hash chain over all runs. The node's store keeps the
pixel hashes themselves. The index depends only on which images were registered at which height. Proofs
against it are in :mod:`.audit.absence`.

File hashes are not committed to. They would double the cost and the proof, and say nothing about the same
pixels in another file.

Source: ``docs/protocol.md``, section "Record index".
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol, Self

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES, tagged_hash
from facechain.consensus.base.kv import MissingNode, Nodes

from .base import merkle

MERGE_FAN_IN: Final = 8
"""Number of sorted lists of registered pixel hashes that are merged into one at a time.

Only lists that have been through the same number of merges are merged with each other.
"""

MAX_RUN_ROWS: Final = 3 << 18
"""Maximum number of pixel hashes in a run (sorted list) that results from a merge.

This limits the time and memory that a merge adds to validating a block.
"""

LEAF_HASHES: Final = 16
"""Number of pixel hashes per Merkle leaf in the index of registered images.

Each leaf also repeats the next leaf's first hash, so any two neighbouring hashes share a leaf.
"""

LEAF_BYTES_MAX: Final = (LEAF_HASHES + 1) * HASH_BYTES

INDEX_TAG: Final = "facechain/record-index/v1"

EMPTY_ROOT: Final = merkle.EMPTY_ROOT
"""Root of the index of registered pixel hashes when it is empty, as it always is under protocol version 1."""

_SIZE_KEY: Final = b"size"
_SIZE_BYTES: Final = 4
_ENTRY: Final = struct.Struct(">BQQQ32s")

ENTRY_BYTES: Final = _ENTRY.size


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """Describes a run: the sorted list of the pixel hashes that were registered in a range of blocks."""

    level: int
    first: int
    """Height of the first block whose pixel hashes are in this run (sorted list)."""
    last: int
    """Height of the last block whose pixel hashes are in this run (sorted list)."""
    rows: int

    @classmethod
    def of_block(cls, height: int, rows: int) -> Self:
        """Describe the sorted list of the pixel hashes that one block registers, before it is merged with others.

        `height` is the block's height, and `rows` is the number of hashes.
        """
        return cls(level=0, first=height, last=height, rows=rows)

    @classmethod
    def over(cls, group: Sequence[Run]) -> Self:
        """Describe the run that results from merging the adjacent runs (sorted lists of pixel hashes) in `group`."""
        rows = sum(run.rows for run in group)
        return cls(level=group[0].level + 1, first=group[0].first, last=group[-1].last, rows=rows)

    def __str__(self) -> str:
        return f"run of heights {self.first} to {self.last}"


def is_merge_due(group: Sequence[Run]) -> bool:
    """Return whether these adjacent sorted lists of pixel hashes must now be merged into one list.

    They must if there are eight of them (`MERGE_FAN_IN`), all have been through the same number of merges,
    and the merged list would not exceed the size limit `MAX_RUN_ROWS`.
    """
    return (
        len(group) == MERGE_FAN_IN
        and all(run.level == group[0].level for run in group)
        and sum(run.rows for run in group) <= MAX_RUN_ROWS
    )


@dataclass(frozen=True, slots=True)
class RootedRun:
    """The description of a run (a sorted list of registered pixel hashes), with the Merkle root over its hashes."""

    run: Run
    root: bytes

    def encode(self) -> bytes:
        """Encode this summary of a sorted list of pixel hashes, as the chain state and proofs store it.

        The fields are the number of merges behind the list (u8), its first and last block height and its
        number of hashes (u64 each), and its Merkle root.
        """
        run = self.run
        return _ENTRY.pack(run.level, run.first, run.last, run.rows, self.root)

    @classmethod
    def decode(cls, data: bytes) -> RootedRun:
        """Decode the summary of a sorted list of pixel hashes: its block range, size and Merkle root.

        Raises DecodeError if `data` has the wrong length.
        """
        if len(data) != ENTRY_BYTES:
            raise DecodeError("run", expected=f"{ENTRY_BYTES} bytes", got=f"{len(data)} bytes")
        level, first, last, rows, root = _ENTRY.unpack(data)
        return cls(Run(level=level, first=first, last=last, rows=rows), root)


# The Merkle tree over the hashes of one run.


def leaf_count(rows: int) -> int:
    """Return the number of Merkle leaves needed for a sorted list of ``rows`` pixel hashes."""
    return -(-rows // LEAF_HASHES)


def leaf_hashes(hashes: bytes) -> list[bytes]:
    """Return the Merkle leaf hashes over `hashes`, which are pixel hashes, sorted and concatenated."""
    step = LEAF_HASHES * HASH_BYTES
    return [merkle.leaf_hash(hashes[start : start + LEAF_BYTES_MAX]) for start in range(0, len(hashes), step)]


def run_root(hashes: bytes) -> bytes:
    """Return the Merkle root over `hashes`, which are pixel hashes, sorted and concatenated, duplicates included."""
    return merkle.root(leaf_hashes(hashes))


def sorted_hashes(hashes: Iterable[bytes]) -> bytes:
    """Sort and concatenate pixel hashes, which is the form in which the index of registered images keeps them."""
    return b"".join(sorted(hashes))


# The commitment to all runs of a chain.


class RunSource(Protocol):
    """Gives block validation access to the pixel hashes that earlier blocks registered, as sorted lists (runs).

    The chain state has only the lists' Merkle roots, which are not enough to compute the root of a merged
    list.
    """

    def runs(self) -> Sequence[Run]:
        """Describe the runs (sorted lists of pixel hashes) that the index has after the earlier blocks, oldest first."""
        ...

    def root(self, run: Run) -> bytes:
        """Return the Merkle root over the sorted pixel hashes of the range of blocks that `run` describes."""
        ...


class NoRuns:
    """An empty `RunSource`, for callers that validate blocks without the pixel hashes of earlier blocks.

    Validation needs those hashes only when a block causes older lists of hashes to be merged. This class then
    raises MissingNode.
    """

    def runs(self) -> Sequence[Run]:
        return ()

    def root(self, run: Run) -> bytes:
        """Always raise MissingNode, because this empty source has no pixel hashes to compute a Merkle root from."""
        raise MissingNode(f"record index: expected the records of the {run}, got nothing that keeps them")


def extend(root: bytes, run: RootedRun) -> bytes:
    """Add one more sorted list of pixel hashes to the hash chain that commits to all such lists.

    ``root`` is the end of that hash chain so far, and ``run`` summarises the new list. Return the new end.
    """
    return tagged_hash(INDEX_TAG, root, run.encode())


def index_root(runs: Iterable[RootedRun]) -> bytes:
    """Return the root of the index of registered pixel hashes, given all its runs (sorted lists), oldest first."""
    root = EMPTY_ROOT
    for run in runs:
        root = extend(root, run)
    return root


def stack_rows(runs: Iterable[RootedRun]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the (key, value) pairs with which the chain state stores its index of registered pixel hashes.

    The index consists of sorted lists of hashes. `runs` has the summary of each list, oldest first. The pairs
    are yielded in key order.
    """
    root, size = EMPTY_ROOT, 0
    for run in runs:
        root = extend(root, run)
        yield _position_key(size), run.encode() + root
        size += 1
    if size:
        yield _SIZE_KEY, size.to_bytes(_SIZE_BYTES, "big")


class RunStack:
    """The part of the chain state that commits to the pixel hashes of all registered images.

    The hashes are grouped into sorted lists, called runs. For each list, the state stores its block range,
    size and Merkle root, and a hash that commits to it and all older lists. The pixel hashes themselves are
    stored elsewhere.
    """

    def __init__(self, nodes: Nodes) -> None:
        """Read and write the index of registered pixel hashes in ``nodes``, its table in the chain state."""
        self._nodes = nodes

    @property
    def size(self) -> int:
        """Number of runs (sorted lists of pixel hashes) in the index of registered images."""
        return int.from_bytes(self._nodes.get(_SIZE_KEY) or b"", "big")

    def root(self) -> bytes:
        """Return the hash that commits to all registered pixel hashes. Raises MissingNode if the store is damaged."""
        return self._root_at(self.size)

    def runs(self) -> tuple[RootedRun, ...]:
        """Return all runs (sorted lists of pixel hashes), oldest first. Raises MissingNode if the store is damaged."""
        return tuple(self._at(position) for position in range(self.size))

    def fill(self, source: RunSource) -> None:
        """Create the index of registered pixel hashes when a chain upgrades to protocol version 2.

        Version 1 has no such index, so the hashes of all earlier blocks are added at once, from ``source``.
        """
        for key, value in stack_rows(RootedRun(run, source.root(run)) for run in source.runs()):
            self._nodes.put(key, value)

    def add(self, height: int, hashes: bytes, source: RunSource) -> None:
        """Add the images that block ``height`` registers to the index of registered pixel hashes.

        ``hashes`` are their pixel hashes, sorted and concatenated. They become a new sorted list in the
        index.

        If enough older lists have accumulated, those are merged first. A merge thus involves only earlier
        blocks, whose hashes ``source`` already has.
        """
        position = self.size
        tail: list[Run] = []
        while True:
            while position and len(tail) < MERGE_FAN_IN:
                position -= 1
                tail.insert(0, self._at(position).run)
            if not is_merge_due(tail[-MERGE_FAN_IN:]):
                break
            tail[-MERGE_FAN_IN:] = [Run.over(tail[-MERGE_FAN_IN:])]
        own = RootedRun(Run.of_block(height, len(hashes) // HASH_BYTES), run_root(hashes))
        kept = position + len(tail)
        if kept == self.size:
            self._replace(kept, [own])
        else:
            self._replace(kept - 1, [RootedRun(tail[-1], source.root(tail[-1])), own])

    def _replace(self, position: int, runs: Sequence[RootedRun]) -> None:
        """Replace the stored runs (sorted lists of pixel hashes) from index ``position`` onwards with ``runs``."""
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
