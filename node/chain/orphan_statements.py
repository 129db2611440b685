"""Keeps orphans: statements that arrived before another statement that they depend on.

A statement depends on its author's previous statement, and on any statement that it references. Statements
take different paths through the network, so they can arrive out of order. Nothing is validated here: the
caller stores only statements that are signed by a key with a role.
"""

from collections import OrderedDict
from collections.abc import Iterable

from facechain.consensus.statement import Statement
from facechain.node.wire.limits import MAX_ORPHAN_BYTES, MAX_ORPHANS


class Orphans:
    """A size-limited set of statements ("orphans") that each wait for another statement to arrive.

    Orphans can be looked up by the statement that they wait for. One thread at a time may change the set;
    `get` may be called from another.
    """

    def __init__(self, max_count: int = MAX_ORPHANS, max_bytes: int = MAX_ORPHAN_BYTES) -> None:
        """Hold at most `max_count` statements and `max_bytes` bytes. Beyond that, the oldest are dropped."""
        self._max_count = max_count
        self._max_bytes = max_bytes
        self._bytes = 0
        self._waiting: OrderedDict[bytes, tuple[Statement, tuple[bytes, ...]]] = OrderedDict()
        self._by_need: dict[bytes, dict[bytes, None]] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def get(self, leaf: bytes) -> Statement | None:
        """Return the waiting statement whose hash (`Statement.leaf`) is `leaf`, or None."""
        entry = self._waiting.get(leaf)
        return None if entry is None else entry[0]

    def keep(self, statement: Statement, named: Iterable[bytes] = ()) -> None:
        """Keep a statement that cannot be accepted yet, because it depends on one that has not arrived.

        It waits for its author's previous statement, or for any statement whose id is in `named`.
        """
        self._drop(statement.leaf)
        needs = (_place(statement.author, statement.sequence - 1), *named)
        self._waiting[statement.leaf] = statement, needs
        self._bytes += statement.size_bytes
        for need in needs:
            self._by_need.setdefault(need, {})[statement.leaf] = None
        while len(self._waiting) > self._max_count or self._bytes > self._max_bytes:
            self._drop(next(iter(self._waiting)))

    def take_after(self, statement: Statement) -> tuple[Statement, ...]:
        """Remove and return the statements that were waiting for `statement` to arrive."""
        leaves = [
            leaf
            for need in (_place(statement.author, statement.sequence), statement.id)
            for leaf in self._by_need.get(need, ())
        ]
        return tuple(found for leaf in dict.fromkeys(leaves) if (found := self._drop(leaf)) is not None)

    def _drop(self, leaf: bytes) -> Statement | None:
        entry = self._waiting.pop(leaf, None)
        if entry is None:
            return None
        statement, needs = entry
        self._bytes -= statement.size_bytes
        for need in needs:
            waiting = self._by_need[need]
            waiting.pop(leaf, None)
            if not waiting:
                del self._by_need[need]
        return statement


def _place(author: bytes, sequence: int) -> bytes:
    return author + (sequence % 2**64).to_bytes(8, "big")
