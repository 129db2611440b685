"""Assembles one block body from statements in the mempool and statements sent by peers.

The list of leaf hashes is checked against the header's Merkle root, each statement against its leaf hash, and
each payload against its statement header. A peer can therefore delay a body but cannot substitute a wrong
one.
"""

from collections.abc import Callable, Iterable

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.block import Block, Body, SealedHeader, body_root
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash

StatementByLeaf = Callable[[bytes], Statement | None]
"""A function that finds a statement in the mempool or recent blocks by its Merkle leaf hash, or returns None."""


class BodyAssembly:
    """A partly downloaded block body: the statements collected so far and those still missing."""

    def __init__(self, sealed: SealedHeader) -> None:
        self.sealed = sealed
        self.leaves: tuple[bytes, ...] | None = None
        self._collected: dict[bytes, Statement] = {}
        self._missing: dict[bytes, int] = {}
        """The statements that this block body still lacks, in the order in which the block lists them.

        Each key is a statement's Merkle leaf hash. Its value is the statement's first position in the block.
        """
        self.byte_count = 0
        self.received_bytes = 0
        """Total size of the statements received from peers for this body."""
        self.reused = 0
        """Number of the block's statements that this node already had, and so did not need to download."""

    def set_leaves(self, leaves: tuple[bytes, ...], byte_count: int) -> None:
        """Record which statements the block contains, after checking the list against the header's Merkle root.

        `leaves` are the statements' Merkle leaf hashes, and `byte_count` is their total size.

        Raises:
            RuleViolation: bad-merkle-root, if the header commits to a different list or size.
        """
        root = body_root(leaves, byte_count)
        if root != self.sealed.header.body_root:
            raise RuleViolation(
                "bad-merkle-root", expected=self.sealed.header.body_root.hex(), got=root.hex()
            )
        if self.leaves is not None:
            return
        self.leaves = leaves
        self.byte_count = byte_count
        for index, leaf in enumerate(leaves):
            self._missing.setdefault(leaf, index)

    def fill(self, source: StatementByLeaf) -> None:
        """Fill this block body with statements that the node already has, to avoid downloading them.

        `source` looks up a statement by its Merkle leaf hash, and returns None if the node lacks it.
        """
        for leaf in list(self._missing):
            statement = source(leaf)
            if statement is not None:
                self._take(statement)
                self.reused += 1

    def add(self, start: int, statements: Iterable[Statement]) -> None:
        """Add consecutive statements of the body, beginning at index `start`.

        Raises:
            RuleViolation: a statement is not the one that the block lists at that index (bad-merkle-root), or
                its payload does not match the hash in its header (payload-mismatch).
        """
        for index, statement in enumerate(statements, start):
            if self.leaves is None or index >= len(self.leaves) or self.leaves[index] != statement.leaf:
                raise RuleViolation(
                    "bad-merkle-root", expected=f"the statement of leaf {index}", got=statement.leaf.hex()
                )
            if statement.leaf in self._missing:
                check_payload_hash(statement)
                self._take(statement)
                self.received_bytes += statement.size_bytes

    def add_by_leaf(self, statements: Iterable[Statement]) -> int:
        """Add those of the given statements that this block body lacks, and return how many were added.

        The caller must have checked each payload against its hash.
        """
        taken = 0
        for statement in statements:
            if statement.leaf in self._missing:
                self._take(statement)
                self.received_bytes += statement.size_bytes
                taken += 1
        return taken

    def _take(self, statement: Statement) -> None:
        del self._missing[statement.leaf]
        self._collected[statement.leaf] = statement

    def lacks(self, leaves: Iterable[bytes]) -> bool:
        """Return whether this block body is still missing any of the statements with the Merkle leaf hashes `leaves`."""
        return any(leaf in self._missing for leaf in leaves)

    def missing_leaves(self) -> tuple[bytes, ...]:
        """Return the Merkle leaf hashes of the statements that this block body still lacks, each once, in order."""
        return tuple(self._missing)

    def next_start(self) -> int:
        """Return the position in the block of the first missing statement, from which the download should continue."""
        return next(iter(self._missing.values()), 0)

    @property
    def is_whole(self) -> bool:
        """Whether every statement of the body has been collected."""
        return self.leaves is not None and not self._missing

    def block(self) -> Block | None:
        """Return the assembled block, or None while statements are missing."""
        if self.leaves is None or self._missing:
            return None
        return Block(self.sealed, Body(tuple(self._collected[leaf] for leaf in self.leaves)))
