"""Passes blocks and statements from peers to the chain and the mempool, and announces new ones to peers.

The chain and the mempool decide what is valid. This module then punishes peers that sent invalid data. It
credits those that sent something new, which protects them from being disconnected to make room for others. It
also runs the timers for downloading blocks and relaying statements.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from facechain.consensus.base.errors import ConsensusError, RuleViolation
from facechain.consensus.block import Block
from facechain.consensus.statement import Statement
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.relayed_statements import Relayed
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.mempool import Drop, MempoolRefusal
from facechain.node.store.errors import StoreError
from facechain.node.sync.actions import Action, BlockReady, PeerId, Punish, StatementReceived
from facechain.node.sync.statement_relay import Relay
from facechain.node.sync.synchronizer import Synchronizer
from facechain.node.wire.limits import MAX_INVENTORY

from .equivocation_watch import EquivocationWatch
from .peer_link_and_send_queue import PeerLink
from .received_block_and_statement_queue import ReceivedBlockAndStatementQueue
from .recent_statements import RecentStatements
from .split_watch import SplitWatch

ADMIT_GROUP = 256
"""Maximum number of statements passed to the mempool in one call."""

TICK_SECONDS = 0.25

ANNOUNCE_PEERS_MIN = 2
"""New statements are announced to a few peers at a time, in rotation. This is the minimum number of such peers.

Those peers pass the statements on, so the peers whose turn comes later often have them already and need no
announcement.
"""

ANNOUNCE_PEERS_DIVISOR = 16
"""New statements are announced to 1/N of the connected peers at a time, where N is this number.

The peers take turns, and a fixed fraction keeps the wait short however many peers there are.
"""

FLUSH_SECONDS = 0.3
"""Minimum seconds between two announcements of new statements. Statements that arrive meanwhile are sent together."""

STORE_RETRY_SECONDS = 2.0
"""Interval between retries after the store has failed."""

REOFFER_SECONDS = 60.0
"""Interval at which unconfirmed statements are announced again, in case a peer's mempool was full."""

_log = logging.getLogger(__name__)


class ChainBridge:
    """Passes received blocks and statements to the chain and mempool, and announces new ones to peers."""

    def __init__(
        self,
        *,
        chain_writer: ChainWriter,
        recent: RecentStatements,
        sync: Synchronizer,
        relay: Relay,
        links: Mapping[PeerId, PeerLink],
        perform: Callable[[Iterable[Action]], None],
        clock_ms: Callable[[], int],
    ) -> None:
        """Connect the chain and mempool in `chain_writer` to the protocols that download blocks and relay statements.

        Those protocols do no I/O themselves. `perform` carries out the actions that they ask for, such as
        sending a message.
        """
        self._chain_writer = chain_writer
        self._recent = recent
        self._sync = sync
        self._relay = relay
        self._links = links
        self._perform = perform
        self.backlog = ReceivedBlockAndStatementQueue()
        self._flush_at = 0.0
        self._last_announced_to: PeerId = 0
        self.equivocations = EquivocationWatch(
            chain=chain_writer.chain,
            pool=chain_writer.mempool.pool,
            found=sync.equivocations,
            now_ms=clock_ms,
        )
        self.splits = SplitWatch(chain_writer.chain)
        self.on_admitted: Callable[[], None] = lambda: None
        """Callback that is called when statements from peers have entered the mempool."""
        chain_writer.moved.subscribe(self._on_update)
        chain_writer.moved.subscribe(self.equivocations.on_update)
        chain_writer.relayed.subscribe(self._on_relayed)

    async def run(self) -> None:
        """Connect received blocks, admit received statements and run the protocol timers, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._process_backlog(), name="peer hub work")
            tasks.create_task(self._tick(), name="peer hub tick")
            tasks.create_task(self._recover(), name="peer hub recovery")

    async def _process_backlog(self) -> None:
        while True:
            blocks, statements = await self.backlog.take()
            try:
                if blocks:
                    await self._connect(blocks)
                for start in range(0, len(statements), ADMIT_GROUP):
                    await self._admit(statements[start : start + ADMIT_GROUP])
            except StoreError as error:
                _log.debug(
                    "could not store %d blocks and %d statements: %s", len(blocks), len(statements), error
                )
            except Exception:  # noqa: BLE001 - whatever a peer sent, the node stays up
                _log.exception("internal error while processing blocks and statements from peers")
            finally:
                self._relay.on_checked(item.statement for item in statements)

    async def _connect(self, ready: Sequence[BlockReady]) -> None:
        _, refused = await self._chain_writer.add_blocks([item.block for item in ready], self._announce)
        for block_hash, error in refused:
            self._on_refused(block_hash, error)
        self._perform(self._sync.on_tip_changed(time.monotonic()))
        await self.equivocations.on_stale(item.block for item in ready)

    def _on_refused(self, block_hash: bytes, error: ConsensusError) -> None:
        """Handle a block from a peer that the chain has rejected.

        The peer is punished only if it claimed the block as part of its own active chain.
        """
        peer = self.backlog.take_source(block_hash)
        guilty = isinstance(error, RuleViolation) and error.rule.punish
        if peer is not None and guilty and self._sync.vouches(peer, block_hash):
            self._perform([Punish(peer, error.code, error.message)])
        _log.info("block %s refused: %s", block_hash.hex(), error)
        self._perform(self._sync.on_refused(block_hash, time.monotonic()))

    async def _admit(self, received: Sequence[StatementReceived]) -> None:
        sources = {item.statement.leaf: item.peer for item in received}
        results = await self._chain_writer.relay([item.statement for item in received])
        for statement, error in results:
            peer = sources.get(statement.leaf)
            if error is None:
                self._credit_statement(peer)
            elif isinstance(error, RuleViolation) and error.rule.punish and peer is not None:
                self._perform([Punish(peer, error.code, error.message)])
            else:
                _log.debug("statement %s: %s", statement.id.hex(), error)
        self._on_relayed(results)
        refused = [(statement, error) for statement, error in results if error is not None]
        await self.splits.on_refused(statement for statement, _ in refused)
        if not self._sync.is_behind():
            votes = await self._take_votes(refused)
            refused = [item for item in refused if item[0] not in votes]
        for forged in await self.equivocations.on_refused(refused):
            peer = sources.get(forged.leaf)
            if peer is not None:
                self._perform(
                    [Punish(peer, "bad-signature", f"statement {forged.id.hex()} has an invalid signature")]
                )

    async def _take_votes(
        self, refused: Iterable[tuple[Statement, RuleViolation | MempoolRefusal]]
    ) -> Sequence[Statement]:
        """Rescue administrators' checkpoint votes from the statements that the mempool rejected.

        A vote for a block on another branch cannot enter the mempool, but this node must still count it and
        pass it on to peers. Returns the votes that were kept.

        Do not call this while the node is catching up, because it does not know the current administrators
        then. Peers will announce the votes again.
        """
        candidates = [
            item for item, error in refused if not (isinstance(error, RuleViolation) and error.rule.punish)
        ]
        votes = await self._chain_writer.take_votes(candidates)
        self.announce_statements(votes)
        return votes

    def _credit_statement(self, peer: PeerId | None) -> None:
        link = None if peer is None else self._links.get(peer)
        if link is not None:
            link.last_statement = time.monotonic()

    def _credit_block(self, block: Block) -> None:
        """Record which peer first delivered a newly connected block, which helps to protect that peer from eviction."""
        peer = self.backlog.take_source(block.hash)
        link = None if peer is None else self._links.get(peer)
        if link is not None:
            link.last_block = time.monotonic()

    def _on_relayed(self, results: Sequence[Relayed]) -> None:
        """Pass on to other peers the received statements that the mempool accepted.

        Each is also checked for a conflict with an earlier statement by the same author.
        """
        taken = [statement for statement, error in results if error is None]
        self.equivocations.on_admitted(taken)
        self.announce_statements(taken)
        if taken:
            self.on_admitted()

    async def submit_blocks(self, blocks: Sequence[Block]) -> ChainUpdate:
        """Connect and announce consecutive blocks that this node mined.

        Raises:
            ConsensusError: one of the blocks is rejected.
            StoreError: the store failed. The blocks are retried when it recovers.
        """
        for block in blocks:
            self._recent.add(block)
        # Peers fetch the ancestors of an announced block, so announce only the last, once all are connected.
        announce = self._announce if len(blocks) == 1 else lambda _: None
        update, refused = await self._chain_writer.add_blocks(blocks, announce)
        own = {block.hash for block in blocks}
        for block_hash in own:
            self.equivocations.on_block(block_hash)
        for block_hash, error in refused:
            if block_hash in own:
                raise error
            self._on_refused(block_hash, error)
        return update

    def announce_statements(self, statements: Iterable[Statement]) -> None:
        """Announce statements that are new in the mempool to peers."""
        for statement in statements:
            self._relay.on_accepted(statement)
        self._flush_if_due()

    def _flush_if_due(self) -> None:
        if time.monotonic() >= self._flush_at:
            self._flush()

    def _flush(self) -> None:
        """Send queued statement announcements to the next few peers in rotation, skipping busy ones."""
        self._flush_at = time.monotonic() + FLUSH_SECONDS
        ready = [
            link.id for link in self._links.values() if not link.is_busy and self._relay.has_news(link.id)
        ]
        left = max(ANNOUNCE_PEERS_MIN, len(self._links) // ANNOUNCE_PEERS_DIVISOR)
        for peer in sorted(ready, key=lambda peer: (peer <= self._last_announced_to, peer)):
            actions = self._relay.flush((peer,))
            if actions:
                self._last_announced_to = peer
                self._perform(actions)
                left -= 1
            if not left:
                break

    def _announce(self, block: Block) -> None:
        self._recent.add(block)
        self._perform(self._sync.announce(block))

    def _on_update(self, update: ChainUpdate, _drops: Sequence[Drop]) -> None:
        for block in update.connected:
            self._credit_block(block)
        for block in blocks_in_memory(update.connected):
            self._recent.add(block)
        self._perform(self._sync.on_tip_changed(time.monotonic()))
        if update.connected:
            # Blocks downloaded while catching up were not announced on arrival.
            self._perform(self._sync.announce(update.connected[-1]))
        if update.disconnected:
            # Statements that a very deep reorganisation leaves out here are announced by the periodic
            # re-offer.
            returned = (
                item for block in blocks_in_memory(update.disconnected) for item in block.body.statements
            )
            pool = self._chain_writer.mempool.pool
            self.announce_statements(item for item in returned if item.leaf in pool)

    async def _tick(self) -> None:
        offer_at = time.monotonic() + REOFFER_SECONDS
        while True:
            await asyncio.sleep(TICK_SECONDS)
            now = time.monotonic()
            try:
                if now >= offer_at:
                    offer_at = now + REOFFER_SECONDS
                    waiting = (
                        *self._chain_writer.chain.votes.told(),
                        *self._chain_writer.mempool.pool.leaves(),
                    )
                    self._relay.offer_again(waiting[:MAX_INVENTORY])
                self._perform(self._sync.on_tick(now))
                self._perform(self._relay.on_tick(now))
                self._flush_if_due()
            except Exception:  # noqa: BLE001 - the next tick may succeed
                _log.exception("internal error in the sync and relay timers")

    async def _recover(self) -> None:
        """After a store failure, periodically retry the chain's interrupted work until it succeeds."""
        while True:
            await asyncio.sleep(STORE_RETRY_SECONDS)
            if self._chain_writer.store_error is None:
                continue
            try:
                await self._chain_writer.retry()
            except StoreError as error:
                _log.debug("the store is still failing: %s", error)
            else:
                self._perform(self._sync.on_tip_changed(time.monotonic()))
