"""A compact sparse Merkle tree over 32-byte keys, with proofs of membership and of absence.

The tree stores only the hashes of the values; the caller keeps the values. The root depends only on the
contents, never on the order of changes.

A subtree at depth d contains the keys that share their first d bits. An empty subtree hashes to 32 zero
bytes. A subtree with a single key is that key's leaf, SHA-256(0x00 ‖ key ‖ SHA-256(value)), at any depth. Any
other subtree is SHA-256(0x01 ‖ left ‖ right), where left has the keys whose bit d is 0. The prefixes
distinguish leaves from inner nodes, and each leaf includes its whole key.

A node is stored under its depth (big-endian u16) ‖ the first `depth` bits of its path, left-aligned in as few
bytes as possible. The value is 0x01 ‖ left ‖ right for an inner node, or 0x00 ‖ key ‖ value hash for a leaf.
Empty subtrees are not stored. With uniformly distributed keys, one change takes O(log n) reads and writes,
and changes made together share the upper nodes.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, NamedTuple

from .encoding import as_array, as_bytes, pack, split_fixed, unpack
from .errors import ProofError
from .hashing import HASH_BYTES, ZERO_HASH, sha256
from .kv import MissingNode, Nodes
from .merkle import LEAF_PREFIX, NODE_PREFIX, leaf_hash, node_hash

KEY_BITS: Final = 256
"""Length of a key in bits, which is also the greatest depth of the tree."""

EMPTY: Final = ZERO_HASH
"""Hash of an empty subtree, and root of the empty tree."""

MAX_PROOF_BYTES: Final = KEY_BITS * HASH_BYTES + 2 * HASH_BYTES + 16
"""Size limit of an encoded sparse Merkle proof: 256 sibling hashes, one leaf and the MessagePack framing."""

_NODE_BYTES: Final = 1 + 2 * HASH_BYTES
_TERMINAL_BYTES: Final = 2 * HASH_BYTES
_DEPTH_BYTES: Final = tuple(depth.to_bytes(2, "big") for depth in range(KEY_BITS + 1))
_PATH_BYTES: Final = tuple((depth + 7) // 8 for depth in range(KEY_BITS + 1))
_BIT: Final = tuple(1 << (KEY_BITS - 1 - depth) for depth in range(KEY_BITS))


class _Subtree(NamedTuple):
    """The result of updating one subtree of a sparse Merkle tree.

    `hash` is the subtree's new hash. If the subtree is now a single leaf, `leaf` is that leaf's key followed
    by the hash of its value. Such a leaf has not been stored yet, because it may still move up the tree. A
    larger subtree has already been stored.
    """

    hash: bytes
    leaf: bytes | None


_EMPTY_SUBTREE: Final = _Subtree(EMPTY, None)


def node_key(depth: int, path: int) -> bytes:
    """Return the database key under which a node of a sparse Merkle tree is stored.

    The first `depth` bits of the 256-bit number `path` are the left (0) and right (1) turns from the root to
    the node. Its other bits must be zero.
    """
    return _DEPTH_BYTES[depth] + path.to_bytes(HASH_BYTES, "big")[: _PATH_BYTES[depth]]


def _leaf(key_and_value_hash: bytes) -> _Subtree:
    return _Subtree(leaf_hash(key_and_value_hash), key_and_value_hash)


def _load(nodes: Nodes, depth: int, path: int) -> bytes | None:
    node = nodes.get(node_key(depth, path))
    if node is not None and (len(node) != _NODE_BYTES or node[:1] not in (LEAF_PREFIX, NODE_PREFIX)):
        raise MissingNode(f"sparse node: expected {_NODE_BYTES} bytes of a node, got {node[:8].hex()}…")
    return node


def _require(nodes: Nodes, depth: int, path: int) -> bytes:
    node = _load(nodes, depth, path)
    if node is None:
        raise MissingNode(f"sparse node: expected one at depth {depth}, path {path:064x}, got nothing")
    return node


def _node_root(node: bytes | None) -> bytes:
    # A stored node is exactly the preimage of its hash.
    return EMPTY if node is None else sha256(node)


def root(nodes: Nodes) -> bytes:
    """Return the 32-byte root of the stored tree. Raises MissingNode if the root node is damaged."""
    return _node_root(_load(nodes, 0, 0))


def update(nodes: Nodes, changes: Mapping[bytes, bytes | None]) -> bytes:
    """Apply `changes` to the stored tree and return the new root. A value of None removes its key, if present.

    Raises ValueError if a key is not 32 bytes, and MissingNode if the stored tree is damaged.
    """
    for key in changes:
        if len(key) != HASH_BYTES:
            raise ValueError(f"sparse tree key: expected {HASH_BYTES} bytes, got {len(key)}")
    if not changes:
        return root(nodes)
    batch = _TreeUpdate(
        nodes, {key: None if value is None else sha256(value) for key, value in changes.items()}
    )
    result = batch.change(0, 0, 0, len(changes))
    if result.leaf is not None:
        nodes.put(node_key(0, 0), LEAF_PREFIX + result.leaf)
    elif result.hash == EMPTY:
        nodes.delete(node_key(0, 0))
    return result.hash


class _TreeUpdate:
    """Applies a set of changes, sorted by key, to the stored tree in one recursive pass."""

    def __init__(self, nodes: Nodes, value_hashes: Mapping[bytes, bytes | None]) -> None:
        self.nodes = nodes
        self.keys = sorted(value_hashes)
        self.numbers = [int.from_bytes(key, "big") for key in self.keys]
        self.value_hashes = value_hashes

    def change(self, depth: int, path: int, low: int, high: int, *, stored: bool = False) -> _Subtree:
        """Update one subtree of the stored Merkle tree, and return its new state.

        `depth` and `path` locate the subtree. The keys that change within it are `self.keys[low:high]`.
        `stored` is True if the parent says that the subtree is not empty, so that it must be found in
        storage.

        A result that is empty or a single leaf is not saved here. The caller must delete or store that tree
        node.
        """
        node = _require(self.nodes, depth, path) if stored else _load(self.nodes, depth, path)
        if node is None or node[:1] == LEAF_PREFIX:
            return self._rebuild(depth, path, low, high, None if node is None else node[1:])
        bit = _BIT[depth]
        middle = bisect_left(self.numbers, path | bit, low, high)
        old_left, old_right = node[1 : 1 + HASH_BYTES], node[1 + HASH_BYTES :]
        left, right = _Subtree(old_left, None), _Subtree(old_right, None)
        if low < middle:
            left = self.change(depth + 1, path, low, middle, stored=old_left != EMPTY)
        if middle < high:
            right = self.change(depth + 1, path | bit, middle, high, stored=old_right != EMPTY)
        if left.hash == old_left and right.hash == old_right:
            return _Subtree(sha256(node), None)
        if EMPTY not in (left.hash, right.hash):
            return self._join(depth, path, left, right)
        return self._collapse(depth, path, (old_left, left), (old_right, right))

    def _join(self, depth: int, path: int, left: _Subtree, right: _Subtree) -> _Subtree:
        """Store the tree node that has the subtrees `left` and `right` as children, and return it.

        A child that is a single leaf is stored too, because it can no longer move up the tree.
        """
        if left.leaf is not None:
            self.nodes.put(node_key(depth + 1, path), LEAF_PREFIX + left.leaf)
        if right.leaf is not None:
            self.nodes.put(node_key(depth + 1, path | _BIT[depth]), LEAF_PREFIX + right.leaf)
        node = b"".join((NODE_PREFIX, left.hash, right.hash))
        self.nodes.put(node_key(depth, path), node)
        return _Subtree(hashlib.sha256(node).digest(), None)

    def _collapse(
        self, depth: int, path: int, left: tuple[bytes, _Subtree], right: tuple[bytes, _Subtree]
    ) -> _Subtree:
        """Update an inner tree node after at least one of its children became empty, and return the resulting subtree.

        If only one leaf remains, it takes the node's place. `left` and `right` describe the two children,
        each as (old hash, updated subtree).
        """
        rest = _EMPTY_SUBTREE
        for (old, side), at in ((left, path), (right, path | _BIT[depth])):
            if side.hash == EMPTY:
                if old != EMPTY:
                    self.nodes.delete(node_key(depth + 1, at))
                continue
            rest = self._settled(depth + 1, at, side)
            if rest.leaf is not None and old != EMPTY:
                # A leaf without a sibling moves up until it has one.
                self.nodes.delete(node_key(depth + 1, at))
        if rest.leaf is not None or rest.hash == EMPTY:
            return rest
        return self._join(depth, path, left[1], right[1])

    def _settled(self, depth: int, path: int, side: _Subtree) -> _Subtree:
        """Find out whether the subtree `side` is a single leaf, reading it from storage if necessary.

        Return the subtree, with its `leaf` field filled in if it is one. `depth` and `path` locate it in the
        tree.
        """
        if side.leaf is not None:
            return side
        node = _require(self.nodes, depth, path)
        return _Subtree(side.hash, node[1:] if node[:1] == LEAF_PREFIX else None)

    def _rebuild(self, depth: int, path: int, low: int, high: int, old_leaf: bytes | None) -> _Subtree:
        """Apply changes to a subtree that was empty or had only the leaf `old_leaf`, by rebuilding it.

        `depth` and `path` locate the subtree. The changes that fall into it are those to
        `self.keys[low:high]`.
        """
        entries = {}
        if old_leaf is not None:
            entries[old_leaf[:HASH_BYTES]] = old_leaf
        for key in self.keys[low:high]:
            value_hash = self.value_hashes[key]
            if value_hash is None:
                entries.pop(key, None)
            else:
                entries[key] = key + value_hash
        leaves = [entries[key] for key in sorted(entries)]
        numbers = [int.from_bytes(leaf[:HASH_BYTES], "big") for leaf in leaves]
        return self._build(depth, path, leaves, numbers)

    def _build(self, depth: int, path: int, leaves: list[bytes], numbers: list[int]) -> _Subtree:
        """Build and store a subtree of the sparse Merkle tree from its `leaves`, which are sorted by key.

        `depth` and `path` locate the subtree. `numbers` are the leaves' keys as integers.
        """
        if not leaves:
            return _EMPTY_SUBTREE
        if len(leaves) == 1:
            return _leaf(leaves[0])
        above = path | _BIT[depth]
        middle = bisect_left(numbers, above)
        left = self._build(depth + 1, path, leaves[:middle], numbers[:middle])
        right = self._build(depth + 1, above, leaves[middle:], numbers[middle:])
        return self._join(depth, path, left, right)


@dataclass(frozen=True, slots=True, kw_only=True)
class SparseProof:
    """A sparse Merkle proof that a key has a certain value, or is absent.

    `siblings` are the hashes along the key's path, deepest first. `terminal` is the (key, value hash) of the
    leaf where that path ends, or None if it ends in an empty subtree.
    """

    siblings: tuple[bytes, ...]
    terminal: tuple[bytes, bytes] | None

    def encode(self) -> bytes:
        """Encode the proof as a MessagePack array of two items.

        The first is the sibling hashes, concatenated. The second is the key and value hash of the leaf at
        which the path ends, or nil if it ends at no leaf.
        """
        return pack([b"".join(self.siblings), None if self.terminal is None else b"".join(self.terminal)])

    @classmethod
    def decode(cls, data: bytes) -> SparseProof:
        """Decode a proof. Raises DecodeError if it is malformed."""
        packed, terminal = as_array(unpack(data, max_bytes=MAX_PROOF_BYTES), "sparse proof", 2)
        siblings = split_fixed(
            as_bytes(packed, "sparse proof siblings"), "siblings", size=HASH_BYTES, max_items=KEY_BITS
        )
        if terminal is None:
            return cls(siblings=siblings, terminal=None)
        leaf = as_bytes(terminal, "sparse proof terminal", size=_TERMINAL_BYTES)
        return cls(siblings=siblings, terminal=(leaf[:HASH_BYTES], leaf[HASH_BYTES:]))


def prove(nodes: Nodes, key: bytes) -> SparseProof:
    """Return a proof of membership or absence for `key`.

    Raises ValueError if the key is not 32 bytes, and MissingNode if the stored tree is damaged.
    """
    if len(key) != HASH_BYTES:
        raise ValueError(f"sparse tree key: expected {HASH_BYTES} bytes, got {len(key)}")
    number = int.from_bytes(key, "big")
    siblings: list[bytes] = []
    depth, path = 0, 0
    node = _load(nodes, 0, 0)
    while node is not None and node[:1] == NODE_PREFIX:
        left, right = node[1 : 1 + HASH_BYTES], node[1 + HASH_BYTES :]
        goes_right = bool(number & _BIT[depth])
        siblings.append(left if goes_right else right)
        path |= number & _BIT[depth]
        depth += 1
        expected = right if goes_right else left
        node = _load(nodes, depth, path)
        if _node_root(node) != expected:
            raise MissingNode(f"sparse node: expected hash {expected.hex()}, got {_node_root(node).hex()}")
    terminal = None if node is None else (node[1 : 1 + HASH_BYTES], node[1 + HASH_BYTES :])
    return SparseProof(siblings=tuple(reversed(siblings)), terminal=terminal)


def _check_path(root: bytes, key: bytes, proof: SparseProof) -> None:
    """Raise ProofError unless hashing the proof along the path of `key` gives `root`."""
    depth = len(proof.siblings)
    if depth > KEY_BITS:
        raise ProofError("sparse proof depth", expected=f"at most {KEY_BITS}", got=depth)
    turns = int.from_bytes(key, "big") >> (KEY_BITS - depth)
    computed = _root_of(len(key), turns, proof.siblings, proof.terminal)
    if computed != root:
        raise ProofError("sparse proof", expected=f"root {root.hex()}", got=computed.hex())


@lru_cache(maxsize=1_024)
def _root_of(
    key_bytes: int, turns: int, siblings: tuple[bytes, ...], terminal: tuple[bytes, bytes] | None
) -> bytes:
    """Hash a proof up to the root. The lowest bit of `turns` is the deepest turn of the key's path.

    The result is cached, because all absent keys whose paths end at one place have the same proof.
    """
    # Without this check, the same leaf bytes could be split into a different key and value hash.
    sizes = {key_bytes, *map(len, siblings), *map(len, terminal or ())}
    if sizes != {HASH_BYTES}:
        raise ProofError("sparse proof", expected=f"parts of {HASH_BYTES} bytes", got=sorted(sizes))
    computed = EMPTY if terminal is None else leaf_hash(b"".join(terminal))
    for level, sibling in enumerate(siblings):
        computed = node_hash(sibling, computed) if turns >> level & 1 else node_hash(computed, sibling)
    return computed


def check_membership(root: bytes, key: bytes, value: bytes, proof: SparseProof) -> None:
    """Raise ProofError unless the tree under `root` maps `key` to exactly `value`."""
    leaf = (key, sha256(value))
    if proof.terminal != leaf:
        got = "an empty place" if proof.terminal is None else f"the leaf of {proof.terminal[0].hex()}"
        raise ProofError("sparse proof terminal", expected="the key with this value's hash", got=got)
    _check_path(root, key, proof)


def check_absence(root: bytes, key: bytes, proof: SparseProof) -> None:
    """Raise ProofError unless `key` is absent from the tree under `root`.

    The key's path must end in an empty subtree, or in the leaf of another key with the same leading bits.
    """
    _check_path(root, key, proof)
    if proof.terminal is None:
        return
    other = proof.terminal[0]
    if other == key:
        raise ProofError("sparse proof", expected="no leaf of the key", got="its leaf")
    differing = int.from_bytes(key, "big") ^ int.from_bytes(other, "big")
    if differing >> (KEY_BITS - len(proof.siblings)):
        raise ProofError("sparse proof terminal", expected="a leaf on the key's path", got=other.hex())
