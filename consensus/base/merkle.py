"""Merkle trees over a list of leaves, with inclusion proofs, as in Certificate Transparency.

The functions here take a list of leaf hashes and compute the tree from scratch. The stored tree that grows
with the chain is in :mod:`.history_tree`.

Source: RFC 6962 section 2.1 (trees), RFC 9162 section 2.1 (the same trees, with verification algorithms).
"""

import hashlib
from collections.abc import Sequence
from typing import Final

from .errors import ProofError
from .hashing import HASH_BYTES

LEAF_PREFIX: Final = b"\x00"
NODE_PREFIX: Final = b"\x01"

EMPTY_ROOT: Final = hashlib.sha256(b"").digest()
"""Root of the tree without leaves."""


def leaf_hash(data: bytes) -> bytes:
    """Return SHA-256(0x00 ‖ data), the hash of one leaf."""
    return hashlib.sha256(LEAF_PREFIX + data).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """Return SHA-256(0x01 ‖ left ‖ right) of two 32-byte hashes."""
    return hashlib.sha256(NODE_PREFIX + left + right).digest()


def _parents(level: Sequence[bytes]) -> list[bytes]:
    """Return the next level of the tree: hash each pair, and promote an unpaired last node unchanged."""
    above = [node_hash(level[i], level[i + 1]) for i in range(0, len(level) - 1, 2)]
    if len(level) % 2:
        above.append(level[-1])
    return above


def root(leaf_hashes: Sequence[bytes]) -> bytes:
    """Return the Merkle root over a list of leaf hashes, as RFC 6962 defines it (the Merkle Tree Hash)."""
    if not leaf_hashes:
        return EMPTY_ROOT
    level = leaf_hashes
    while len(level) > 1:
        level = _parents(level)
    return level[0]


def inclusion_proof(leaf_hashes: Sequence[bytes], index: int) -> tuple[bytes, ...]:
    """Return the Merkle proof of leaf `index`: the sibling hashes from that leaf up to the root (RFC 6962 PATH).

    Raises IndexError if there is no such leaf.
    """
    if not 0 <= index < len(leaf_hashes):
        raise IndexError(f"leaf index: expected 0 to {len(leaf_hashes) - 1}, got {index}")
    proof = []
    level = leaf_hashes
    while len(level) > 1:
        sibling = index ^ 1
        if sibling < len(level):
            proof.append(level[sibling])
        level = _parents(level)
        index >>= 1
    return tuple(proof)


class Tree:
    """A Merkle tree that keeps all its nodes in memory, so that each proof takes O(log n) time instead of O(n)."""

    __slots__ = ("_levels", "size")

    def __init__(self, leaf_hashes: Sequence[bytes]) -> None:
        """Compute all nodes; they take 32 bytes each, up to two for each leaf."""
        self.size = len(leaf_hashes)
        levels = [leaf_hashes]
        while len(levels[-1]) > 1:
            levels.append(_parents(levels[-1]))
        self._levels = tuple(b"".join(level) for level in levels)

    @property
    def byte_count(self) -> int:
        """Total size of the tree's node hashes."""
        return sum(map(len, self._levels))

    def prove(self, index: int) -> tuple[bytes, ...]:
        """Return the inclusion proof of leaf `index`. Raises IndexError if there is no such leaf."""
        if not 0 <= index < self.size:
            raise IndexError(f"leaf index: expected 0 to {self.size - 1}, got {index}")
        proof = []
        for level in self._levels[:-1]:
            start = (index ^ 1) * HASH_BYTES
            if start < len(level):
                proof.append(level[start : start + HASH_BYTES])
            index >>= 1
        return tuple(proof)


def _check_hashes(what: str, hashes: Sequence[bytes]) -> None:
    """Raise ProofError if one of `hashes` is not 32 bytes long.

    Concatenated hashes of other lengths could be mistaken for a leaf, or for a different pair of hashes.
    """
    for item in hashes:
        if len(item) != HASH_BYTES:
            raise ProofError(what, expected=f"hashes of {HASH_BYTES} bytes", got=f"{len(item)} bytes")


def check_inclusion(*, leaf: bytes, index: int, size: int, proof: Sequence[bytes], root: bytes) -> None:
    """Raise ProofError unless the leaf hash `leaf` is at `index` in the tree of `size` leaves under `root`.

    The caller must compute `leaf` itself, with `leaf_hash`. The algorithm is that of RFC 9162, 2.1.3.2.
    """
    if not 0 <= index < size:
        raise ProofError("inclusion proof index", expected=f"0 to {size - 1}", got=index)
    _check_hashes("inclusion proof", (leaf, *proof))
    position, last = index, size - 1
    computed = leaf
    for sibling in proof:
        if last == 0:
            raise ProofError(
                "inclusion proof length", expected="no more siblings at the root", got=len(proof)
            )
        if position & 1 or position == last:
            computed = node_hash(sibling, computed)
            while not position & 1 and position:
                position >>= 1
                last >>= 1
        else:
            computed = node_hash(computed, sibling)
        position >>= 1
        last >>= 1
    if last:
        raise ProofError("inclusion proof length", expected="siblings up to the root", got=len(proof))
    if computed != root:
        raise ProofError("inclusion proof", expected=f"root {root.hex()}", got=computed.hex())
