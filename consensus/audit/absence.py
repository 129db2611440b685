"""Proofs that pixels are not registered: the gap in which their hash would stand, in every run of the record index.

Owns the proof, its bytes and its check against the root over all runs. A run's hashes are in order, so two neighbours
with the hash between them show that it is not there. The proof names every run, and the root commits to all of them,
so none can be left out. Whose root it is, the caller says.
"""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass
from typing import Final, Self

from ..base import merkle
from ..base.encoding import U32, Value, as_array, as_bytes, as_list, as_uint, split_fixed
from ..base.errors import ProofError
from ..base.hashing import HASH_BYTES
from ..record_runs import (
    ENTRY_BYTES,
    LEAF_BYTES_MAX,
    LEAF_HASHES,
    RootedRun,
    index_root,
    leaf_count,
    leaf_hashes,
)

MAX_RUNS: Final = 16_384
"""Runs of a proof. A chain has at most one for each 98,304 records, and a few dozen more."""

_PATH_HASHES_MAX: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """The leaf of a run in which a hash would stand."""

    index: int
    """Number of the leaf."""
    leaf: bytes
    """Its pixel hashes, joined."""
    path: tuple[bytes, ...]
    """Its inclusion proof under the run's root."""

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [self.index, self.leaf, b"".join(self.path)]

    @classmethod
    def of(cls, value: Value) -> Self:
        """Read the array of fields; raises DecodeError."""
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
    """That no record of a chain has a pixel hash."""

    runs: tuple[RootedRun, ...]
    """All runs, oldest first."""
    gaps: tuple[Gap, ...]
    """One for each run."""

    @property
    def records(self) -> int:
        """Number of records that it speaks of."""
        return sum(rooted.run.rows for rooted in self.runs)

    def check(self, root: bytes, pixel_hash: bytes) -> None:
        """Check that under the root of a record index nothing has this pixel hash; raises ProofError."""
        if index_root(self.runs) != root:
            raise ProofError("record index", expected=f"runs under {root.hex()}", got="others")
        if len(self.gaps) != len(self.runs):
            raise ProofError("gaps", expected=f"one for each of {len(self.runs)} runs", got=len(self.gaps))
        for rooted, gap in zip(self.runs, self.gaps, strict=True):
            _check_gap(rooted, gap, pixel_hash)

    def values(self) -> list[object]:
        """Return the fields in wire order."""
        return [b"".join(rooted.encode() for rooted in self.runs), [gap.values() for gap in self.gaps]]

    @classmethod
    def of(cls, value: Value) -> Self:
        """Read the array of fields; raises DecodeError."""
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
    """Return the gap of a run in which a hash would stand, None when it is there; `hashes` are joined, ascending."""
    rows = range(0, len(hashes), HASH_BYTES)
    above = bisect_left(rows, pixel_hash, key=lambda at: hashes[at : at + HASH_BYTES])
    if hashes[above * HASH_BYTES : (above + 1) * HASH_BYTES] == pixel_hash:
        return None
    index = max(above - 1, 0) // LEAF_HASHES
    start = index * LEAF_HASHES * HASH_BYTES
    path = merkle.inclusion_proof(leaf_hashes(hashes), index)
    return Gap(index=index, leaf=hashes[start : start + LEAF_BYTES_MAX], path=path)
