"""Synchronises the chain with peers and relays new blocks, as a state machine without I/O.

Synchronisation is headers-first, as in Bitcoin. Peers exchange a `Status` when they connect, and
`header_sync` requests headers with a block locator. A chain with little work is downloaded twice (`low_work_header_check`)
before it is stored, so that cheap headers cannot fill memory. The bodies of chains with more work than the
tip are then fetched from several peers in parallel, in a sliding window (`body_requests`, `body_sync`). A body
is a list of statements, this chain's transactions, and a large one arrives in chunks. One rule differs from
Bitcoin: if a quorum of administrators has signed a checkpoint on another branch, that branch is downloaded
even if it has less work.

New blocks travel like compact blocks (BIP 152). A few high-bandwidth peers announce a header together with
the Merkle leaf hashes of its statements, and the others send the header alone. The receiver rebuilds the body
from its mempool and requests only what is missing. A block is announced once its work, signature and body
have been checked, before it is connected. A peer is therefore blamed for a block that breaks a state rule
only if it has claimed the block as part of its active chain.

A request that times out goes to another peer, and a peer that keeps stalling is disconnected without a
penalty. A peer that sends invalid headers, or data that does not match a header, is punished.

The caller passes messages and monotonic time in seconds to the `on_*` methods of `Synchronizer`, and carries
out the returned actions. This module connects no blocks: it emits complete ones as `BlockReady`.
"""

from collections.abc import Iterable, Sequence
from itertools import islice

from facechain.consensus.base.errors import RuleViolation, Temporary
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.chain import HeaderNode
from facechain.consensus.statement import Statement
from facechain.node.wire.limits import MAX_BODY_LEAVES
from facechain.node.wire.messages import (
    AnnounceBlock,
    BodyChunk,
    GetBody,
    GetHeaders,
    GetLeaves,
    Leaves,
    NotFound,
    SendAnnouncements,
    Status,
)

from .actions import Action, DropPeer, PeerId, Send
from .body_assembly import StatementByLeaf
from .body_serving import ServedBodies
from .body_sync import BodySync
from .equivocation import Equivocations
from .header_sync import HeaderSync, ScreenedHeaders
from .high_bandwidth_peers import HighBandwidthPeers
from .known_producers import is_known_producer
from .limits_and_peer_state import (
    DEFAULT_LIMITS,
    ChainPort,
    SyncLimits,
    SyncPeer,
    penalty_for,
)
from .low_work_header_check import HeaderRules
from .relay_counts import RelayCounts, announcement_bytes
from .request_timeouts import ReplyClock
from .status_throttle import StatusThrottle
from .sync_progress import SyncLag, how_far_behind

UNKNOWN_TO_ANNOUNCERS = frozenset({"bad-prevblk", "unauthorized-producer"})
"""The error codes for which a peer is not blamed if it has only announced the offending block.

Finding these errors requires the chain's state, and an honest peer may announce a block before it has checked
the block against that state.
"""


class Synchronizer:
    """Downloads the best chain that peers offer, and announces new blocks to them."""

    def __init__(
        self,
        chain: ChainPort,
        source: StatementByLeaf,
        limits: SyncLimits = DEFAULT_LIMITS,
        rules: HeaderRules | None = None,
    ) -> None:
        """Create a synchroniser for `chain`. `source` finds a locally available statement by its leaf hash.

        `rules` configures the check that a peer's header chain has enough work before it is stored. With
        None, all headers go straight to `chain`.
        """
        self._chain = chain
        self._limits = limits
        self._peers: dict[PeerId, SyncPeer] = {}
        self.counts = RelayCounts()
        self.clocks: dict[PeerId, ReplyClock] = {}
        """Tracks when each peer last replied, so that a request queued behind others does not time out.

        Statement relay and image fetching use the same clocks.
        """
        self.equivocations = Equivocations()
        self.headers = HeaderSync(chain, self._peers, limits, rules, self.equivocations)
        self._bodies = BodySync(chain, self._peers, source, limits, self.counts)
        self._announcers = HighBandwidthPeers(limits.announcers, limits.announcer_swap)
        self._seek_at = 0.0
        self.up_to_date_at: float | None = None
        """When this node last had peers and no `missing_block`. None if it has not yet."""
        self.served = ServedBodies(lambda block_hash: chain.block(block_hash))  # noqa: PLW0108 - bind late
        self._news = StatusThrottle(chain.tree.tip.hash, limits.status_seconds)

    # Connections.

    def on_connected(self, peer: PeerId, now: float, *, outbound: bool = False) -> list[Action]:
        """Start synchronising with a newly connected peer.

        The returned actions report this node's tip to the peer and ask it for headers. This node also wants a
        few peers to list the statements' hashes when they announce a block. If too few do, the actions ask
        more peers for that.
        """
        self.clocks[peer] = ReplyClock()
        self._peers[peer] = SyncPeer(
            clock=self.clocks[peer],
            timeout=self._limits.body_timeout,
            outbound=outbound,
        )
        return [Send(peer, self.status()), *self._fill_announcers(), self.headers.ask(peer, now)]

    def on_disconnected(self, peer: PeerId, now: float) -> list[Action]:
        """Remove a peer, and send its pending body requests to other peers."""
        self.clocks.pop(peer, None)
        state = self._peers.pop(peer, None)
        if state is None:
            return []
        self._bodies.on_disconnected(peer, state)
        freed = self._announcers.on_disconnected(peer)
        return [*(self._fill_announcers() if freed else ()), *self._bodies.schedule(now)]

    def status(self) -> Status:
        """Return this node's own status message."""
        tip = self._chain.tree.tip
        return Status(
            tip_hash=tip.hash,
            height=tip.height,
            chainwork=tip.chainwork.to_bytes(32, "big"),
            pruned_below=self._chain.pruned_below,
        )

    def behind(self) -> SyncLag:
        """Return how far this node is behind the best chain that it can download."""
        return how_far_behind(self._chain.tree.tip, self._bodies.paths, self._peers.values())

    def is_behind(self) -> bool:
        """Return whether some peer has a chain worth downloading, and may have the next block body needed for it.

        Headers alone do not count, because a peer can withhold the bodies.
        """
        return any(self._bodies.paths.can_follow(state) for state in self._peers.values())

    def _note_if_up_to_date(self, now: float) -> None:
        """Set `up_to_date_at` if a peer has reported its chain, and no block is missing."""
        if any(state.tip_hash for state in self._peers.values()) and self.missing_block() is None:
            self.up_to_date_at = now

    def missing_block(self) -> HeaderNode | None:
        """Return a block that this node lacks, and that one of its chain's recent producers has signed, or else None.

        Unlike `is_behind`, this ignores the headers that anyone could have made up.
        """
        tip, paths = self._chain.tree.tip, self._bodies.paths
        for state in filter(paths.can_follow, self._peers.values()):
            path, goal = paths.path(state), paths.goal(state)
            lowest = () if path is None else islice(path.window(self._limits.window_blocks), 1)
            for node in (*(node for node in lowest if node.height > tip.height), goal):
                if node is not None and is_known_producer(node.producer, tip):
                    return node
        return None

    def announces_with_leaves(self, peer: PeerId) -> bool:
        """Return whether this node has asked a peer to include the statements' hashes in its block announcements."""
        return peer in self._announcers

    def best_height(self, peer: PeerId) -> int:
        """Return the height of the best block that a peer is known to have, or 0 if none is known."""
        state = self._peers.get(peer)
        return 0 if state is None or state.best is None else state.best.height

    def chain_of(self, peer: PeerId) -> tuple[bytes, HeaderNode | None]:
        """Return the hash of the tip that a peer has reported, or no bytes, and the best header that it is known to have."""
        state = self._peers.get(peer)
        return (b"", None) if state is None else (state.tip_hash, state.best)

    def has_status(self, peer: PeerId) -> bool:
        """Return whether a peer has reported the tip of its chain."""
        state = self._peers.get(peer)
        return state is not None and bool(state.tip_hash)

    def pruned_below(self, peer: PeerId) -> int:
        """Return the height below which a peer says that it has pruned block bodies."""
        state = self._peers.get(peer)
        return 0 if state is None else state.pruned_below

    def vouches(self, peer: PeerId, block_hash: bytes) -> bool:
        """Return whether a peer has claimed a block as part of its active chain, rather than only announcing it.

        Peers announce blocks before they check them against the ledger's state, so an honest peer may relay a
        block that fails that check. Only a peer that claims such a block is to blame for it.
        """
        state, node = self._peers.get(peer), self._chain.tree.get(block_hash)
        return (
            state is not None
            and state.vouched is not None
            and node is not None
            and self._chain.tree.is_ancestor(node, state.vouched)
        )

    # Messages about headers.

    def on_status(self, peer: PeerId, message: Status, now: float) -> list[Action]:
        """Record a peer's tip, and request headers if it claims more work than the best known header."""
        state = self._peers[peer]
        state.pruned_below = message.pruned_below
        state.tip_hash = message.tip_hash
        node = self._chain.tree.get(message.tip_hash)
        if node is not None:
            state.shown = node
            state.note_best(node, self._limits.announce_known, vouched=True)
            return self._bodies.schedule(now)
        work = int.from_bytes(message.chainwork, "big")
        if work > self._chain.tree.best_header.chainwork and state.headers_deadline is None:
            return [self.headers.ask(peer, now)]
        return []

    def on_send_announcements(self, peer: PeerId, message: SendAnnouncements) -> list[Action]:
        """Record whether a peer wants this node's block announcements to list the hashes of the block's statements."""
        self._peers[peer].high_bandwidth = message.high_bandwidth
        return []

    def on_get_headers(self, peer: PeerId, message: GetHeaders) -> list[Action]:
        """Answer a peer's request for block headers with those of this node's chain that follow the last shared block."""
        return [self.headers.serve(peer, message)]

    def sift_headers(
        self, peer: PeerId, headers: Sequence[SealedHeader], *, now: float, now_ms: int
    ) -> ScreenedHeaders:
        """Check the proof of work of received headers, and select those whose chain has enough work to store.

        The caller may verify their signatures before it passes them to `store_headers`.
        """
        return self.headers.sift(peer, headers, now=now, now_ms=now_ms)

    def store_headers(
        self, peer: PeerId, sifted: ScreenedHeaders, *, now: float, now_ms: int, seals_checked: bool = False
    ) -> list[Action]:
        """Store the headers that :meth:`sift_headers` selected, then request further headers and missing bodies."""
        if sifted.actions:
            return list(sifted.actions)
        state = self._peers[peer]
        actions, last, is_end = self.headers.store(
            peer, sifted, now=now, now_ms=now_ms, seals_checked=seals_checked
        )
        if last is not None:
            state.shown = last
            state.note_best(last, self._limits.announce_known, vouched=True)
        if is_end:
            state.headers_end = None
            tip = self._chain.tree.get(state.tip_hash)
            if tip is not None:
                state.note_best(tip, self._limits.announce_known, vouched=True)
        return [*self._bodies.schedule(now), *actions]

    def on_announce_block(
        self, peer: PeerId, message: AnnounceBlock, *, now: float, now_ms: int
    ) -> list[Action]:
        """Accept an announced header, rebuild its block from the mempool, and request the missing statements."""
        sealed = SealedHeader.decode(message.sealed_header)
        state = self._peers[peer]
        state.note_known(sealed.hash, self._limits.announce_known)
        self.counts.announcements += 1
        self.counts.block_bytes += announcement_bytes(len(message.leaves))
        if not self.headers.is_worth_storing(sealed):
            return []
        try:
            node = self._chain.accept_header(sealed, now_ms=now_ms)
        except Temporary as error:
            self.headers.wait_for_time(state, error, now)
            if error.code == "missing-parent" and state.headers_deadline is None:
                return [self.headers.ask(peer, now)]
            return []
        except RuleViolation as error:
            # The peer announces a block before connecting it, so it may not have checked the state rules.
            return [] if error.code in UNKNOWN_TO_ANNOUNCERS else [penalty_for(peer, error)]
        self.equivocations.on_header(node, now_ms)
        state.note_best(node, self._limits.announce_known)
        return self._bodies.on_announced(peer, node, sealed, message, now)

    # Messages about bodies.

    def on_get_body(self, peer: PeerId, message: GetBody) -> list[Action]:
        """Answer `GetBody` with as many of the block's statements as fit in one chunk."""
        return [self.served.answer(peer, message)]

    def on_get_leaves(self, peer: PeerId, message: GetLeaves) -> list[Action]:
        """Answer `GetLeaves` with the leaf hashes of the block's statements."""
        return [self.served.answer_leaves(peer, message)]

    def on_leaves(self, peer: PeerId, message: Leaves, now: float) -> list[Action]:
        """Handle a peer's list of the statements in a block, given as Merkle leaf hashes.

        The list is checked against the block's header, and the statements that this node lacks are requested.
        """
        return self._bodies.on_leaves(peer, message, now)

    def on_body_chunk(self, peer: PeerId, message: BodyChunk, now: float) -> list[Action]:
        """Verify and add a received chunk of a block body, then request the rest or finish the block."""
        return self._bodies.on_body_chunk(peer, message, now)

    def on_statements(self, peer: PeerId, statements: Sequence[Statement], now: float) -> list[Action]:
        """Add received statements to the partly downloaded block bodies that lack them.

        The caller must have checked each payload against its hash.
        """
        return self._bodies.on_statements(peer, statements, now)

    def on_not_found(self, peer: PeerId, message: NotFound, now: float) -> list[Action]:
        """Handle a peer's reply that it lacks requested data.

        A missing block body is requested from another peer. If the peer cannot find statements that were
        requested by hash, they are requested again by their position in the block's body.
        """
        return self._bodies.on_not_found(peer, message, now)

    # Local events and timers.

    def announce(self, block: Block) -> list[Action]:
        """Announce a block to the peers that may need it.

        A peer is skipped if it already has the block, or has a chain with at least as much work. The caller
        must have checked the block's proof of work, signature and body.
        """
        node = self._chain.tree.get(block.hash)
        work = 0 if node is None else node.chainwork
        unaware = [
            (peer, state)
            for peer, state in self._peers.items()
            if block.hash not in state.known and not self._has_better(state, work)
        ]
        if not unaware:
            return []
        header, size = block.sealed.encode(), block.body.byte_count()
        short = full = AnnounceBlock(sealed_header=header, byte_count=size, leaves=())
        if 0 < len(block.body.statements) <= MAX_BODY_LEAVES:
            full = AnnounceBlock(sealed_header=header, byte_count=size, leaves=block.body.leaves())
        actions: list[Action] = []
        for peer, state in unaware:
            state.note_known(block.hash, self._limits.announce_known)
            actions.append(Send(peer, full if state.high_bandwidth else short))
        return actions

    def _has_better(self, state: SyncPeer, work: int) -> bool:
        """Return whether a peer already has a chain with at least `work`, and so needs no block announcement.

        Return False if the peer's chain forks from this node's below a checkpoint. However much work that
        chain has, the peer may need to switch to this node's.
        """
        return state.has_work(work) and not (state.best and self._bodies.paths.is_refused(state.best))

    def on_refused(self, block_hash: bytes, now: float) -> list[Action]:
        """After the chain has rejected a block, download its body again, unless the block is marked invalid."""
        self._bodies.on_refused(block_hash)
        return self._bodies.schedule(now)

    def on_tip_changed(self, now: float) -> list[Action]:
        """After a tip change, discard finished downloads, drop peers on invalid chains, and request more bodies."""
        self._note_if_up_to_date(now)
        actions: list[Action] = []
        for peer, state in self._peers.items():
            state.lacks = {item for item in state.lacks if not self._bodies.is_settled(item)}
            claimed = state.vouched
            if (
                claimed is not None
                and claimed.invalid
                and claimed.hash not in self._chain.refused_by_operator
            ):
                detail = f"the peer's chain contains the invalid block {claimed.hash.hex()}"
                actions.append(DropPeer(peer, "invalid-chain", detail))
        first = self._bodies.forget_settled(now)
        if first is not None and first in self._peers:
            outbound = self._peers[first].outbound
            actions += _announcement_modes(self._announcers.on_delivered(first, now, outbound=outbound))
        return actions + self._bodies.schedule(now)

    def on_tick(self, now: float) -> list[Action]:
        """Handle timeouts, and send any status messages and requests that are due."""
        self._note_if_up_to_date(now)
        actions: list[Action] = []
        tree = self._chain.tree
        reported = tree.get(self._news.reported_tip)
        if self._news.is_due(
            tree.tip.hash, now, has_left_branch=reported is None or not tree.is_active(reported)
        ):
            actions += [Send(peer, self.status()) for peer in self._peers]
        for peer, state in list(self._peers.items()):
            asked, is_late = self.headers.on_tick(peer, state, now)
            actions += (self._stalled(peer, state, "headers") if is_late else []) or asked
            if self._bodies.is_late(peer, state, now):
                state.timeout = min(state.timeout * 2, self._limits.body_timeout_max)
                actions += self._stalled(peer, state, "a body")
        self._bodies.on_window(now)
        self._bodies.forget_settled(now)
        return actions + self._seek_checkpoint(now) + self._bodies.schedule(now)

    def _seek_checkpoint(self, now: float) -> list[Action]:
        """Look for a peer that has a block which administrators have signed as final on another branch.

        All peers are asked for headers at intervals, until one of them reports a chain that contains the
        block.
        """
        pending = self._chain.pending_checkpoint
        if pending is None or not pending.is_away:
            self._seek_at = 0.0
            return []
        shown = [state.shown for state in self._peers.values() if state.shown is not None]
        if now < self._seek_at or (
            pending.node and any(self._chain.tree.is_ancestor(pending.node, item) for item in shown)
        ):
            return []
        self._seek_at = now + self._limits.seek_again
        return [
            self.headers.ask(peer, now)
            for peer, state in self._peers.items()
            if state.headers_deadline is None
        ]

    # Helpers.

    def _fill_announcers(self) -> list[Action]:
        peers = ((peer, state.outbound) for peer, state in self._peers.items())
        return _announcement_modes(self._announcers.fill(peers))

    def _stalled(self, peer: PeerId, state: SyncPeer, what: str) -> list[Action]:
        state.stalls += 1
        if state.stalls < self._limits.stalls_until_drop:
            return []
        return [DropPeer(peer, "stalled", f"{state.stalls} requests timed out, the last for {what}")]


def _announcement_modes(changes: Iterable[tuple[PeerId, bool]]) -> list[Action]:
    """Return the messages that tell peers whether to list statement hashes in their block announcements.

    `changes` has a pair (peer, whether to list them) for each peer to notify.
    """
    return [Send(peer, SendAnnouncements(high_bandwidth=high)) for peer, high in changes]
