"""Watches the chain and the mempool for equivocation: one key signing two conflicting blocks or statements.

The module `sync.equivocation` detects the conflicts. This one feeds it, and reports its findings to the
operator. It also verifies signatures that would otherwise go unchecked: those of statements rejected for a
used sequence number, and of statements in stale blocks. It runs on the event loop and verifies signatures in
a worker thread.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.block import Block
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.mempool import Drop, Mempool, MempoolRefusal, SequenceTaken, Submission
from facechain.node.sync.equivocation import Equivocation, Equivocations

TAKEN: Final = frozenset({"bad-sequence", "sequence-taken"})
"""Rejection codes which mean only that another statement already has the same sequence number."""

_log = logging.getLogger(__name__)


class EquivocationWatch:
    """Watches the chain and mempool for keys that sign conflicting blocks or statements, and logs them."""

    def __init__(
        self,
        *,
        chain: ActiveChain,
        pool: Mempool,
        found: Equivocations,
        now_ms: Callable[[], int],
    ) -> None:
        """Start watching `chain` and the mempool `pool` for keys that sign conflicting blocks or statements.

        The argument `found` is the object that detects and records these conflicts. The block download uses
        it too.
        """
        self.found = found
        self.notify: Callable[[Equivocation], None] = lambda _found: None
        """Callback that is called once for each new case of a key signing two conflicting blocks or statements."""
        self._chain = chain
        self._pool = pool
        self._now_ms = now_ms
        found.on_found = self._on_found

    @property
    def _next_height(self) -> int:
        return self._chain.tree.tip.height + 1

    def on_block(self, block_hash: bytes) -> None:
        """Check a block that this node has mined for double signing: two blocks with the same parent and signer."""
        node = self._chain.tree.get(block_hash)
        if node is not None:
            self.found.on_header(node, self._now_ms())

    def on_update(self, update: ChainUpdate, drops: Sequence[Drop]) -> None:
        """Check the statements of connected and disconnected blocks for conflicts with earlier statements.

        Statements in `drops` that the mempool dropped as invalid are forgotten, so that their authors may
        replace them.
        """
        for block in (*blocks_in_memory(update.disconnected), *blocks_in_memory(update.connected)):
            self._take(block.body.statements, block.header.height)
        self.found.forget((drop.author, drop.sequence, drop.id) for drop in drops if drop.code not in TAKEN)

    def on_admitted(self, statements: Iterable[Statement]) -> None:
        """Check whether the author of each new mempool statement has signed another with the same sequence number."""
        self._take(statements, self._next_height)

    async def on_submitted(self, answers: Iterable[Submission]) -> None:
        """Check whether the author of each statement submitted through the HTTP API has signed a conflicting one."""
        results = list(answers)
        self.on_admitted(item.statement for item in results if item.queued and not item.known)
        await self.on_refused((item.statement, item.refusal) for item in results if item.refusal is not None)

    async def on_refused(
        self, refused: Iterable[tuple[Statement, RuleViolation | MempoolRefusal]]
    ) -> list[Statement]:
        """Check whether rejected statements prove that their author signed two statements with one sequence number.

        Only statements that were rejected because their sequence number was taken are examined. Their
        signatures are verified first. The ones with a forged signature are returned, so that the caller can
        punish the sender.
        """
        suspects = []
        for statement, error in refused:
            if error.code not in TAKEN:
                continue
            held = self._pool.get_by_id(error.held) if isinstance(error, SequenceTaken) else None
            if held is not None:
                self._take([held], self._next_height)
            if self.found.is_suspect(statement, self._next_height):
                suspects.append(statement)
        return await self._check(suspects, self._next_height)

    async def on_stale(self, blocks: Iterable[Block]) -> None:
        """Look for double-signed statements in those of `blocks` that did not become part of this node's chain.

        The statements of such blocks have not been validated, so their signatures are verified first.
        """
        for block in blocks:
            node = self._chain.tree.get(block.hash)
            if node is None or not node.linked or self._chain.tree.is_active(node):
                continue
            fresh = [item for item in block.body.statements if not self.found.knows(item)]
            await self._check(fresh, block.header.height)

    async def _check(self, statements: Sequence[Statement], height: int) -> list[Statement]:
        """Verify the signatures of `statements`, and return the statements whose signature is invalid.

        The validly signed ones are checked for conflicts with earlier statements by the same author.
        """
        if not statements:
            return []
        network_id = self._chain.network_id
        good = await asyncio.to_thread(lambda: [item.has_valid_signature(network_id) for item in statements])
        self._take([item for item, is_good in zip(statements, good, strict=True) if is_good], height)
        return [item for item, is_good in zip(statements, good, strict=True) if not is_good]

    def _take(self, statements: Iterable[Statement], height: int) -> None:
        now_ms = self._now_ms()
        for statement in statements:
            self.found.on_statement(statement, height=height, now_ms=now_ms)

    def _on_found(self, evidence: Equivocation) -> None:
        _log.warning(
            "key %s signed two conflicting items for the same position (%s %d): %s and %s; contact the "
            "key's owner: two machines may be sharing the key, or it may have been stolen, in which case "
            "its roles "
            "should be revoked",
            evidence.key.hex(),
            evidence.kind,
            evidence.number,
            evidence.first.hex(),
            evidence.second.hex(),
        )
        self.notify(evidence)
