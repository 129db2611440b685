"""Proofs that an image is not registered, because its pixel hash appears nowhere on the chain.

The chain keeps all registered pixel hashes in several sorted lists, called *runs* (see
:mod:`facechain.consensus.pixel_hash_index`). For each list, the proof shows the neighbouring hashes between which
the missing one would sort. One root hash commits to all the lists, so none can be left out. The caller must
establish that this root belongs to the right chain.
"""

from bisect import bisect_left
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base import merkle
from facechain.consensus.base.encoding import U32, Value, as_array, as_bytes, as_list, as_uint, split_fixed
from facechain.consensus.base.errors import ProofError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.pixel_hash_index import (
    ENTRY_BYTES,
    LEAF_BYTES_MAX,
    LEAF_HASHES,
    RootedRun,
    index_root,
    leaf_count,
    leaf_hashes,
)

MAX_RUNS: Final = 16_384
"""Maximum number of runs (sorted lists of pixel hashes) in a proof that an image is not registered.

A chain has at most one run for each 98,304 image records, plus a few dozen.
"""

_PATH_HASHES_MAX: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """Evidence that a pixel hash is missing from one sorted list of registered pixel hashes.

    It shows the part of the list (one Merkle leaf) in which the hash would have to be.
    """

    index: int
    """Position of this Merkle leaf among the leaves of its run, a sorted list of registered pixel hashes."""
    leaf: bytes
    """The contents of a Merkle leaf: consecutive registered pixel hashes, sorted and concatenated."""
    path: tuple[bytes, ...]
    """The Merkle proof that the pixel hashes in `leaf` are part of one sorted list of registered pixel hashes."""

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [self.index, self.leaf, b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> Self:
        """Build a `Gap`, the proof that a hash is missing from one sorted list, from its decoded MessagePack array.

        Raises DecodeError if the array is malformed.
        """
        index, leaf, path = as_array(value, "gap", 3)
        return cls(
            index=as_uint(index, "leaf index", U32),
            leaf=as_bytes(leaf, "leaf", max_size=LEAF_BYTES_MAX),
            path=split_fixed(
                as_bytes(path, "leaf path"), "leaf path", size=HASH_BYTES, max_items=_PATH_HASHES_MAX
            ),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class AbsenceProof:
    """A proof that no image registered on a chain has a given pixel hash."""

    runs: tuple[RootedRun, ...]
    """The block range and Merkle root of every sorted list of registered pixel hashes, oldest first."""
    gaps: tuple[Gap, ...]
    """For each sorted list of registered hashes in `runs`, the evidence that the image's hash is not in it."""

    @property
    def records(self) -> int:
        """Number of registered images that this proof covers. A valid proof shows that none of them has the hash."""
        return sum(rooted.run.rows for rooted in self.runs)

    def check(self, root: bytes, pixel_hash: bytes) -> None:
        """Raise ProofError unless this proof shows that no registered image has `pixel_hash`.

        `root` is the hash by which a block commits to all pixel hashes registered so far.
        """
        if index_root(self.runs) != root:
            raise ProofError("record index", expected=f"runs under {root.hex()}", got="others")
        if len(self.gaps) != len(self.runs):
            raise ProofError("gaps", expected=f"one for each of {len(self.runs)} runs", got=len(self.gaps))
        for rooted, gap in zip(self.runs, self.gaps, strict=True):
            _check_gap(rooted, gap, pixel_hash)

    def values(self) -> list[object]:
        """Return the fields as a list, in the order in which a proof file encodes them."""
        return [b"".join(rooted.encode() for rooted in self.runs), [gap.values() for gap in self.gaps]]

    @classmethod
    def of(cls, value: Value) -> Self:
        """Build a proof from its decoded MessagePack array. Raises DecodeError if it is malformed."""
        runs, gaps = as_array(value, "absence proof", 2)
        packed = split_fixed(as_bytes(runs, "runs"), "runs", size=ENTRY_BYTES, max_items=MAX_RUNS)
        return cls(
            runs=tuple(RootedRun.decode(item) for item in packed),
            gaps=tuple(Gap.of(item) for item in as_list(gaps, "gaps", max_items=MAX_RUNS)),
        )


def _check_gap(rooted: RootedRun, gap: Gap, pixel_hash: bytes) -> None:
    rows, count = rooted.run.rows, leaf_count(rooted.run.rows)
    what = f"gap in the {rooted.run}"
    merkle.check_inclusion(
        leaf=merkle.leaf_hash(gap.leaf), index=gap.index, size=count, proof=gap.path, root=rooted.root
    )
    size = min(LEAF_HASHES + 1, rows - gap.index * LEAF_HASHES)
    if len(gap.leaf) != size * HASH_BYTES:
        raise ProofError(what, expected=f"{size} hashes", got=f"{len(gap.leaf)} bytes")
    hashes = split_fixed(gap.leaf, what, size=HASH_BYTES, max_items=size)
    if pixel_hash in hashes:
        raise ProofError(what, expected=f"no {pixel_hash.hex()}", got="it: these pixels are registered")
    starts_late = gap.index > 0 and pixel_hash < hashes[0]
    if starts_late or (gap.index < count - 1 and pixel_hash > hashes[-1]):
        raise ProofError(
            what, expected=f"hashes around {pixel_hash.hex()}", got=f"{hashes[0].hex()} to {hashes[-1].hex()}"
        )


def find_gap(hashes: bytes, pixel_hash: bytes) -> Gap | None:
    """Build the proof that `pixel_hash` is missing from a sorted list of registered pixel hashes.

    `hashes` is that list, concatenated into one byte string. Return None if it does contain `pixel_hash`.
    """
    rows = range(0, len(hashes), HASH_BYTES)
    above = bisect_left(rows, pixel_hash, key=lambda at: hashes[at : at + HASH_BYTES])
    if hashes[above * HASH_BYTES : (above + 1) * HASH_BYTES] == pixel_hash:
        return None
    index = max(above - 1, 0) // LEAF_HASHES
    start = index * LEAF_HASHES * HASH_BYTES
    path = merkle.inclusion_proof(leaf_hashes(hashes), index)
    return Gap(index=index, leaf=hashes[start : start + LEAF_BYTES_MAX], path=path)
