"""Adds statements relayed by peers to the mempool, in whatever order they arrive.

A statement that depends on one that has not arrived is kept as an orphan and retried later. The code is
synchronous and runs in the chain's writer thread.
"""

from collections.abc import Iterable

from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.state_transition import CheckedStatement
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash
from facechain.node.index.chain_index import references
from facechain.node.mempool import DurableMempool, MempoolRefusal, SequenceGap, TipState
from facechain.node.mempool.pool import DEPENDENCY_CODES

from .active_chain import ActiveChain
from .orphan_statements import Orphans

Relayed = tuple[Statement, RuleViolation | MempoolRefusal | None]
"""A relayed statement with the reason for its rejection, or with None if the mempool accepted it."""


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
