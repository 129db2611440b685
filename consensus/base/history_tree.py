"""The history tree: an append-only RFC 6962 Merkle tree over block hashes, stored as a Merkle mountain range.

The root of every perfect subtree is stored under the key level (u8) ‖ index (big-endian u64). Node (level,
index) covers the leaves from index·2^level to (index + 1)·2^level - 1. Appending, computing the root and
proving each take O(log n) reads. The caller keeps track of the number of leaves, and checks proofs with
`merkle.check_inclusion`. There is no removal: a reorganisation restores the stored nodes from the undo data
of its blocks.
"""

from typing import Final

from .kv import MissingNode, Nodes
from .merkle import EMPTY_ROOT, node_hash

KEY_BYTES: Final = 9
"""Size of the storage key of a tree node."""

MAX_SIZE: Final = 2**64 - 1
"""Maximum number of leaves in the tree, since leaf numbers are encoded as u64."""


def node_key(level: int, index: int) -> bytes:
    """Return the storage key of a Merkle tree node: its level (u8), then its index in that level (big-endian u64)."""
    return level.to_bytes(1, "big") + index.to_bytes(8, "big")


def _node(nodes: Nodes, level: int, index: int) -> bytes:
    node = nodes.get(node_key(level, index))
    if node is None:
        raise MissingNode(f"history node: expected level {level}, index {index} to be stored, got nothing")
    return node


def _check_size(size: int) -> None:
    if not 0 <= size <= MAX_SIZE:
        raise ValueError(f"history size: expected 0 to {MAX_SIZE}, got {size}")


def append(nodes: Nodes, size: int, leaf_hash: bytes) -> int:
    """Append a leaf hash to a tree of `size` leaves, and return the new size.

    Stores the leaf and every subtree that it completes. Raises ValueError for an invalid size, and
    MissingNode if a required node is not stored.
    """
    _check_size(size + 1)
    level, index, computed = 0, size, leaf_hash
    nodes.put(node_key(0, index), computed)
    while index & 1:
        computed = node_hash(_node(nodes, level, index - 1), computed)
        level, index = level + 1, index >> 1
        nodes.put(node_key(level, index), computed)
    return size + 1


def _peaks(size: int) -> list[tuple[int, int]]:
    """Split a Merkle tree of `size` leaves into its largest complete subtrees, each with a power of two of leaves.

    Return the (level, index) of each subtree's root, from left (largest) to right (smallest).
    """
    return [(level, (size >> level) - 1) for level in reversed(range(size.bit_length())) if size >> level & 1]


def _fold(nodes: Nodes, peaks: list[tuple[int, int]]) -> bytes:
    """Combine adjacent complete subtrees of a Merkle tree into one root hash.

    `peaks` has the (level, index) of each subtree's root, largest first, and `nodes` stores their hashes.
    They are combined from right to left, as in RFC 6962.
    """
    computed = _node(nodes, *peaks[-1])
    for level, index in reversed(peaks[:-1]):
        computed = node_hash(_node(nodes, level, index), computed)
    return computed


def root(nodes: Nodes, size: int) -> bytes:
    """Return the RFC 6962 Merkle root over the first `size` leaves of the tree stored in `nodes`.

    A `size` below the current one gives the root that the tree had at that size.
    """
    _check_size(size)
    return _fold(nodes, _peaks(size)) if size else EMPTY_ROOT


def prove(nodes: Nodes, size: int, index: int) -> tuple[bytes, ...]:
    """Return the inclusion proof of leaf `index` in the tree of `size` leaves: its siblings from the leaf up.

    Raises IndexError if there is no such leaf, and MissingNode if a required node is not stored.
    """
    _check_size(size)
    if not 0 <= index < size:
        raise IndexError(f"history leaf: expected 0 to {size - 1}, got {index}")
    peaks = _peaks(size)
    at = next(i for i, (level, peak) in enumerate(peaks) if index >> level == peak)
    proof = [_node(nodes, level, (index >> level) ^ 1) for level in range(peaks[at][0])]
    if at + 1 < len(peaks):
        proof.append(_fold(nodes, peaks[at + 1 :]))
    proof.extend(_node(nodes, level, peak) for level, peak in reversed(peaks[:at]))
    return tuple(proof)
