"""Adds statements relayed by peers to the mempool, in whatever order they arrive.

A statement depends on its author's previous statement, and on any statement that it references. Statements take
different paths through the network, so they can arrive out of order. A statement that depends on one that has not
arrived is kept as an orphan and retried later. The code is synchronous and runs in the chain's writer thread.
"""

from collections import OrderedDict
from collections.abc import Iterable

from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.state_transition import CheckedStatement
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash
from facechain.node.index.chain_index import references
from facechain.node.mempool import DurableMempool, MempoolRefusal, SequenceGap, TipState
from facechain.node.mempool.pool import DEPENDENCY_CODES
from facechain.node.wire.limits import MAX_ORPHAN_BYTES, MAX_ORPHANS

from .active_chain import ActiveChain

Relayed = tuple[Statement, RuleViolation | MempoolRefusal | None]
"""A relayed statement with the reason for its rejection, or with None if the mempool accepted it."""


class Orphans:
    """A size-limited set of statements ("orphans") that each wait for another statement to arrive.

    Orphans can be looked up by the statement that they wait for. One thread at a time may change the set;
    `get` may be called from another.

    Nothing is validated here: the caller stores only statements that are signed by a key with a role.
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


class StatementIntake:
    """Adds statements from peers to the mempool, and keeps as orphans those whose dependencies are missing."""

    def __init__(self, chain: ActiveChain, mempool: DurableMempool) -> None:
        """Prepare to add peers' statements to `mempool`, which must be up to date with the tip of `chain`."""
        self._chain = chain
        self._mempool = mempool
        self.orphans = Orphans()

    def find(self, leaf: bytes) -> Statement | None:
        """Return the unconfirmed statement whose hash (`Statement.leaf`) is `leaf`, or None if there is none.

        Both the mempool and the statements that wait for a dependency are searched. Safe to call from any
        thread.
        """
        return self._mempool.pool.get(leaf) or self.orphans.get(leaf)

    def relay(self, statements: Iterable[Statement]) -> list[Relayed]:
        """Add statements from peers to the mempool, and retry earlier arrivals that were waiting for them.

        Returns each statement with the reason for its rejection, or with None if it was accepted. Statements
        that were already in the mempool are omitted.
        """
        results: list[Relayed] = []
        waiting = list(reversed(list(statements)))
        pool = self._mempool.pool
        with self._mempool.open_tip() as tip:
            while waiting:
                statement = waiting.pop()
                try:
                    known = pool.add(statement, tip).known
                except (RuleViolation, MempoolRefusal) as error:
                    self._keep_orphan(statement, error, tip)
                    results.append((statement, error))
                    continue
                if not known:
                    results.append((statement, None))
                waiting.extend(reversed(self.orphans.take_after(statement)))
        return results

    def _keep_orphan(
        self, statement: Statement, error: RuleViolation | MempoolRefusal, tip: TipState
    ) -> None:
        """Keep a rejected statement for a later retry, if it failed only because another one has not arrived."""
        if isinstance(error, SequenceGap):
            near = error.got - error.expected <= self._mempool.pool.limits.author_statements
            if near and self._is_authentic(statement, tip):
                self.orphans.keep(statement)
        elif error.code in DEPENDENCY_CODES:
            self.orphans.keep(statement, references(CheckedStatement(statement, statement.decode_payload())))

    def _is_authentic(self, statement: Statement, tip: TipState) -> bool:
        """Return whether a statement is well formed and signed by a key with a role. No other rule is checked."""
        if not tip.state.roles_at(statement.author, tip.height + 1):
            return False
        try:
            check_payload_hash(statement)
            statement.decode_payload()
        except RuleViolation, DecodeError:
            return False
        return statement.has_valid_signature(self._chain.network_id)
