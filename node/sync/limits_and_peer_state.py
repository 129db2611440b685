"""Defines the data that `synchronizer` works with: its limits, its interface to the chain, and its state for each peer."""

from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from facechain.consensus.base.errors import ConsensusError, RuleViolation
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.chain import BlockTree, HeaderNode
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.wire.limits import MAX_ANNOUNCERS, MAX_HEADERS_AHEAD, MAX_IN_FLIGHT, MAX_IN_FLIGHT_BYTES

from .actions import Action, DropPeer, PeerId, Punish
from .body_download_state import Download
from .low_work_header_check import Presync
from .request_timeouts import ReplyClock


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingCheckpoint:
    """A block that a quorum of administrators has signed as final, but that is not yet part of this node's chain."""

    block_hash: bytes
    node: HeaderNode | None
    """The checkpointed block's entry in the block tree, or None if its header has not been received."""
    is_away: bool
    """Whether the checkpointed block is on another branch, so that this node must undo blocks to reach it.

    If False, the block lies further ahead on this node's own chain.
    """
    is_refused: bool
    """Whether this node refuses to switch to the checkpointed block's branch.

    It refuses if the branch forks off below an earlier final block, or if too many blocks would be undone.
    """


class ChainPort(Protocol):
    """The interface through which the synchroniser reads the chain and adds headers to it."""

    tree: BlockTree

    @property
    def pruned_below(self) -> int:
        """Height below which this node has pruned block bodies."""

    @property
    def lowest_fork(self) -> int:
        """Lowest height at which a branch may fork from the active chain and still be followed."""

    @property
    def refused_by_operator(self) -> frozenset[bytes]:
        """Hashes of the blocks that the operator refused, although they broke no rule.

        A peer that follows such a block is honest. It stays connected, so that it can learn this node's chain.
        """

    @property
    def pending_checkpoint(self) -> PendingCheckpoint | None:
        """The block that this node must switch to, because administrators have signed it as final.

        None if no such block is missing from this node's chain. The node downloads that block's branch even
        if it has less work than its own.
        """

    def accept_header(self, sealed: SealedHeader, *, now_ms: int, seal_checked: bool = False) -> HeaderNode:
        """Validate a block header, add it to the tree of known headers, and return its entry there.

        `seal_checked` means that the caller has already verified the producer's signature.
        """

    def block(self, block_hash: bytes) -> Block | None:
        """Return a block by its hash, or None if its body is not stored."""

    def sealed_header(self, block_hash: bytes) -> SealedHeader | None:
        """Return a signed header by its hash, or None if it is unknown."""

    def sealed_headers(self, nodes: Sequence[HeaderNode]) -> tuple[bytes, ...]:
        """Return the signed, encoded headers of the blocks `nodes`, for sending to a peer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SyncLimits:
    """Limits and timeouts of chain synchronisation. Times are in seconds."""

    window_blocks: int = 256
    """Only the block bodies within this many blocks of the first missing one are requested from peers."""
    in_flight_per_peer: int = MAX_IN_FLIGHT
    in_flight_bytes: int = MAX_IN_FLIGHT_BYTES
    """Limit on the total size of the bodies being downloaded from all peers."""
    ready_bytes: int = 64 * 2**20
    """Limit on the total size of complete blocks waiting to be connected. Above it, downloading pauses."""
    assemblies: int = 512
    """Maximum number of partly downloaded block bodies, in addition to `in_flight_per_peer` for each peer.

    From this number on, a newly announced block is not fetched at once. It is downloaded later, like any
    other missing block.
    """
    minimum_chainwork: int = 0
    """The minimum total proof of work that a peer's chain needs for its blocks to be downloaded."""
    margin_blocks: int = 144
    """How far a peer's chain may trail this node's chain and still have its headers stored right away.

    The distance is an amount of proof of work, given as a number of blocks. The headers of a chain that
    trails further are first checked without being stored.
    """
    headers_ahead: int = MAX_HEADERS_AHEAD
    """How far the downloaded headers may run ahead of this node's chain, in blocks.

    At this distance the node stops asking the peer for headers until the block bodies have caught up.
    """
    announcers: int = MAX_ANNOUNCERS
    """Number of peers that are asked to include the hashes of a block's statements when they announce the block."""
    announcer_swap: float = 10.0
    """Minimum seconds between changes to the set of "high-bandwidth" peers (BIP 152).

    These peers are asked to list the hashes of a block's statements when they announce the block.
    """
    headers_timeout: float = 20.0
    body_timeout: float = 20.0
    """Seconds that a peer may stay silent after being asked for a block body, before the request times out.

    This is the starting value. A peer's timeout doubles each time it expires, up to `body_timeout_max`, and
    halves again with each reply.
    """
    body_timeout_max: float = 120.0
    """The most seconds that a peer may ever stay silent after being asked for a block body.

    It is also the time allowed for delivering a whole body of ordinary size. Time spent waiting behind other
    requests to the same peer is not counted.
    """
    body_bytes_per_second: int = 32 * 2**10
    """The slowest download rate that a peer must achieve for a block body, in bytes per second.

    It sets the timeout for bodies that are too large to arrive within the ordinary one.
    """
    window_timeout: float = 2.0
    """Seconds that one slow peer may hold up the whole block download before another peer is asked instead.

    This is the starting value. It doubles each time it expires, up to `window_timeout_max`, and halves again
    with each block body received.
    """
    window_timeout_max: float = 64.0
    future_retry: float = 30.0
    """Seconds to wait before requesting again the headers whose timestamps were in the future."""
    seek_again: float = 10.0
    """Seconds between requests for headers while the node looks for a peer that has a checkpointed block.

    The node does this when administrators have signed a block on another branch as final.
    """
    overdue: int = 64
    """Maximum number of timed-out body requests remembered per peer, so that late replies are recognised."""
    status_seconds: float = 10.0
    """Minimum interval between the `Status` messages that report a new tip to peers."""
    announce_known: int = 512
    """Maximum number of block hashes remembered per peer, to avoid announcing blocks that the peer already has."""
    stalls_until_drop: int = 3
    """A peer is disconnected after this many of its requests have timed out without a complete block in between."""
    resume_seconds: float = 600.0
    """How long the received part of a body is kept while no peer offers the rest."""

    def body_seconds(self, size_bytes: int) -> float:
        """Return the time allowed for downloading a block body of this size."""
        return max(self.body_timeout_max, size_bytes / self.body_bytes_per_second)


DEFAULT_LIMITS = SyncLimits()


@dataclass(frozen=True, slots=True, kw_only=True)
class BodyRequest:
    """A pending request to one peer for all or part of one block body."""

    deadline: float
    """Monotonic time at which the request expires if the peer sends no reply of any kind."""
    since: float
    """Monotonic time of the first request to this peer for this block body.

    It is moved forward by any time spent queued behind other requests.
    """
    start: int | None
    """Position in the block of the first statement requested.

    None if the request names single statements by hash, or asks only for the list of their hashes.
    """
    is_leaves: bool = False
    """Whether only the Merkle leaf hashes of the block's statements were requested, not the statements."""
    asked: float = 0.0
    """Monotonic time at which this request was sent."""
    leaves: frozenset[bytes] = frozenset()
    """Leaf hashes of the statements requested individually, if any."""
    download: Download | None = None
    """The block download to which the peer's reply will be added."""

    def is_late(
        self, now: float, limits: SyncLimits, clock: ReplyClock | None = None, size_bytes: int = 0
    ) -> bool:
        """Return whether this request for a block body of `size_bytes` has timed out.

        That is so if the peer has been silent for too long, or if the whole body is taking too long. Call
        this only on the peer's oldest pending request.
        """
        clock = clock or ReplyClock()
        return self.is_silent(now, clock) or self.own_seconds(now, clock) >= limits.body_seconds(size_bytes)

    def is_silent(self, now: float, clock: ReplyClock) -> bool:
        """Return whether the peer has sent no reply of any kind for longer than this request's timeout."""
        return now - max(self.asked, clock.heard) >= self.deadline - self.asked

    def own_seconds(self, now: float, clock: ReplyClock) -> float:
        """Return the seconds that the peer has spent on this block body, excluding time queued behind other requests.

        Call this only on the peer's oldest pending request.
        """
        return now - self.since - clock.waited(self.asked)


@dataclass(slots=True, kw_only=True)
class SyncPeer:
    """The synchroniser's state for one connected peer."""

    timeout: float
    best: HeaderNode | None = None
    """The block with the most chainwork that the peer is known to have."""
    vouched: HeaderNode | None = None
    """Of the blocks that the peer has claimed as part of its own chain, the one with the most total work.

    A block that the peer has only announced does not count. None if the peer has claimed no known block.
    """
    shown: HeaderNode | None = None
    """The block that the peer most recently reported as the tip of its chain, or None if that block is unknown.

    Unlike `best`, this can move to a block with less work.
    """
    tip_hash: bytes = b""
    """The tip hash in the peer's last `Status` message."""
    pruned_below: int = 0
    high_bandwidth: bool = False
    """Whether the peer wants block announcements to include the statements' leaf hashes."""
    outbound: bool = False
    presync: Presync | None = None
    """The running check of whether this peer's chain of headers has enough proof of work to be stored, or None."""
    is_ahead: bool = False
    """Whether header requests to this peer are paused until the body download catches up."""
    headers_deadline: float | None = None
    ask_again: float | None = None
    """The time at which to request headers from this peer again, or None if that is not needed.

    It is set when one of the peer's headers was rejected because its timestamp lay in the future.
    """
    headers_end: HeaderNode | None = None
    """The last header of the peer's latest reply that had the maximum number of headers.

    The next request for headers continues from here.
    """
    in_flight: dict[bytes, BodyRequest] = field(default_factory=dict)
    """Pending body requests to this peer, by block hash, oldest first."""
    overdue: OrderedDict[tuple[bytes, int], int] = field(default_factory=OrderedDict)
    """Requests for block bodies that this node has given up on, but that the peer may still answer.

    Each key is (block hash, position of the first statement requested). Its value counts such requests.
    """
    lacks: set[bytes] = field(default_factory=set)
    """Hashes of the blocks whose bodies the peer reported as not found."""
    known: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    stalls: int = 0
    clock: ReplyClock = field(default_factory=ReplyClock)

    def may_have(self, node: HeaderNode) -> bool:
        """Return False if the peer has pruned this block's body or reported it as not found."""
        return node.hash not in self.lacks and node.height >= self.pruned_below

    def has_work(self, chainwork: int) -> bool:
        """Return whether the peer is known to have a valid chain with at least this much work.

        The result is False if the peer's best known chain has since proved invalid, because an honest peer
        has abandoned that chain too.
        """
        return self.best is not None and not self.best.invalid and self.best.chainwork >= chainwork

    def on_answer(self, now: float, limits: SyncLimits, *, whole: bool = False, asked: float = 0.0) -> None:
        """Record that the peer answered a request for a block body, and shorten the peer's timeout.

        `asked` is the time at which that request was sent. Its default, 0, lies before all pending requests.
        `whole` means that the reply completed a body, which resets the peer's count of timeouts.
        """
        self.timeout = max(limits.body_timeout, self.timeout / 2)
        self.clock.on_answer(asked, now)
        if whole:
            self.stalls = 0

    def give_up(self, block_hash: bytes, limits: SyncLimits) -> None:
        """Cancel the pending request for a block, but remember it in case the reply arrives late."""
        ask = self.in_flight.pop(block_hash)
        if ask.start is not None:
            chunk = block_hash, ask.start
            put_bounded(self.overdue, chunk, self.overdue.pop(chunk, 0) + 1, limits.overdue)

    def take_overdue(self, block_hash: bytes, start: int) -> bool:
        """Return whether a received piece of a block body is a late answer to a request that was cancelled.

        If so, that request is forgotten. `start` is the position in the block of the piece's first statement.
        """
        times = self.overdue.pop((block_hash, start), 0)
        if times > 1:
            self.overdue[block_hash, start] = times - 1
        return times > 0

    def note_best(self, node: HeaderNode, limit: int, *, vouched: bool = False) -> None:
        """Record that the peer has the block `node`, which becomes its best block if it has the most work.

        `vouched` means that the peer claimed the block as part of its active chain. `limit` is the maximum
        number of block hashes remembered for the peer.
        """
        if self.best is None or node.chainwork > self.best.chainwork or self.best.invalid:
            self.best = node
            self.lacks.clear()
        if vouched and (self.vouched is None or node.chainwork >= self.vouched.chainwork):
            self.vouched = node
        if node.parent is self.shown:
            self.shown = node
        self.note_known(node.hash, limit)

    def note_known(self, block_hash: bytes, limit: int) -> None:
        """Record that the peer knows a block, keeping only the latest `limit` hashes."""
        put_bounded(self.known, block_hash, None, limit, refresh=True)


def penalty_for(peer: PeerId, error: ConsensusError) -> Action:
    """Return the action for a peer that broke a rule: punish it, or only disconnect it if the rule has no penalty."""
    if isinstance(error, RuleViolation) and not error.rule.punish:
        return DropPeer(peer, error.code, error.message)
    return Punish(peer, error.code, error.message)
