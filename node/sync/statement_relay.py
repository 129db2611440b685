"""Gossips unconfirmed statements between mempools, as a state machine without I/O.

A statement is this chain's transaction, and relay works like Bitcoin's `inv`, `getdata` and `tx`. Statements
are identified by their leaf hash, the value that represents them in a block's Merkle tree. When the mempool
accepts a statement, `on_accepted` queues its hash for every peer not known to have it, and `flush` sends the
queue as `Inventory` messages. A node requests the hashes that it lacks with `GetStatements`, each from only
one peer at a time, so a statement normally reaches it once.

The relay checks only that a received statement decodes, matches its payload hash and was requested. It then
emits `StatementReceived`. The mempool verifies the signature and the rules, and the statement is announced
onwards only if it passes. Unrequested statements are not passed on, and a malformed one gets the sender
punished.

Each peer has at most a few pending requests, and the total is limited by the mempool's intake capacity.
Further announcements wait in a bounded queue per peer. After a partial reply, the rest is requested again.
After a timeout, the hashes go to other peers that announced them, or else to the back of the same peer's
queue. A peer that times out several times in a row is disconnected without a penalty.

`node.peers.chain_bridge` connects this machine to the mempool, and `synchronizer` relays blocks.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from facechain.consensus.base.errors import ConsensusError, DecodeError, RuleViolation
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.wire.limits import MAX_INVENTORY
from facechain.node.wire.messages import GetStatements, Inventory, Missing, NotFound
from facechain.node.wire.reply_packing import cut_statements

from .actions import Action, DropPeer, PeerId, Punish, Send, StatementReceived
from .body_assembly import StatementByLeaf
from .relay_counts import RelayCounts
from .request_timeouts import SHARED_LINE_SECONDS, ReplyClock


@dataclass(frozen=True, slots=True, kw_only=True)
class RelayLimits:
    """Limits and timeouts of statement relay. Times are in seconds."""

    known_per_peer: int = 50_000
    """Maximum number of statements that this node remembers a peer to have.

    The node does not announce those statements to that peer.
    """
    offers_per_peer: int = 20_000
    """Maximum number of statements announced by one peer that may wait to be requested.

    Further announcements are ignored.
    """
    announce_per_peer: int = 50_000
    """Maximum number of statements queued for announcement to one peer. Beyond this, the oldest are dropped."""
    groups_per_peer: int = 4
    """Maximum number of pending requests to one peer, so that a slow peer cannot delay many statements."""
    request_timeout: float = 15.0
    """Seconds after which statements that a peer has not delivered are requested from another peer.

    Time that the request spent waiting behind earlier requests to the same peer is not counted.
    """
    request_size: int = 1_000
    """Maximum number of statements in one request."""
    stalls_until_drop: int = 4
    """Number of consecutive timeouts after which a peer is disconnected."""


DEFAULT_LIMITS = RelayLimits()

OVERDUE_GROUPS_MAX: Final = 16
"""Maximum number of timed-out requests remembered per peer, so that late replies are still accepted."""

UNBOUNDED: Final = 2**32
"""A number so large that it means "no limit". By default, the relay assumes this much free space in the mempool."""


@dataclass(slots=True)
class _StatementRequest:
    """One `GetStatements` request: its leaf hashes in order, and the time at which it was sent."""

    leaves: dict[bytes, None]
    asked: float


@dataclass(slots=True)
class _RelayPeer:
    known: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    sent: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    """Hashes of the statements that this node has already sent to the peer."""
    announce: dict[bytes, None] = field(default_factory=dict)
    offers: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    """Hashes of the statements that the peer has announced, and that this node has yet to request from it."""
    spare: dict[bytes, None] = field(default_factory=dict)
    """Hashes of statements that this peer announced but that were requested from another peer.

    They are requested from this peer if the other one fails to deliver.
    """
    groups: list[_StatementRequest] = field(default_factory=list)
    overdue: deque[_StatementRequest] = field(default_factory=partial(deque, maxlen=OVERDUE_GROUPS_MAX))
    """Requests to this peer that timed out. A late reply is still accepted."""
    stalls: int = 0
    blocks_only: bool = False
    """Whether this connection relays only blocks, and no unconfirmed statements."""
    clock: ReplyClock = field(default_factory=ReplyClock)


@dataclass(slots=True)
class ReadStatements:
    """The result of decoding one peer message: the statements in it, and any error.

    Decoding stops at the first statement that is malformed or whose payload does not match its hash.
    """

    statements: list[Statement] = field(default_factory=list)
    error: ConsensusError | None = None
    """The error that stopped decoding, if any."""


def read_statements(encoded: Iterable[bytes], read: ReadStatements | None = None) -> ReadStatements:
    """Decode statements and check their payload hashes, stopping at the first error.

    To decode a message in several calls, pass the previous result as `read`; it is extended and returned.
    """
    read = read or ReadStatements()
    for item in encoded:
        try:
            statement = Statement.decode(item)
            check_payload_hash(statement)
        except (DecodeError, RuleViolation) as error:
            read.error = error
            break
        read.statements.append(statement)
    return read


class Relay:
    """Requests the statements that peers announce, and announces this node's statements to them."""

    def __init__(
        self,
        source: StatementByLeaf,
        limits: RelayLimits = DEFAULT_LIMITS,
        counts: RelayCounts | None = None,
        room: Callable[[], int] = lambda: UNBOUNDED,
        waits: Callable[[bytes], bool] = lambda _leaf: True,
        *,
        clocks: Mapping[PeerId, ReplyClock] | None = None,
    ) -> None:
        """Create a relay that reads the mempool through callbacks.

        `source` finds a statement by leaf hash in the mempool or in recent blocks. `room` returns how many
        more statements the mempool can take in. `waits` returns whether a statement is still in the mempool;
        confirmed ones are not announced. `counts` has the traffic counters, and `clocks` tracks when each
        peer last replied. Both can be shared with the code that downloads blocks.
        """
        self._source = source
        self._room = room
        self._waits = waits
        self._limits = limits
        self.counts = counts or RelayCounts()
        self._clocks = {} if clocks is None else clocks
        self._peers: dict[PeerId, _RelayPeer] = {}
        self._asked: dict[bytes, PeerId] = {}
        self._checking: dict[bytes, None] = {}
        """Hashes of the statements that arrived from peers and are still being validated by the mempool."""

    def on_connected(
        self, peer: PeerId, mempool: Iterable[bytes], *, blocks_only: bool = False
    ) -> list[Action]:
        """Add a peer and announce the whole mempool to it, unless the connection is `blocks_only`."""
        waiting = () if blocks_only else mempool
        clock = self._clocks.get(peer) or ReplyClock()
        self._peers[peer] = _RelayPeer(announce=dict.fromkeys(waiting), blocks_only=blocks_only, clock=clock)
        return self.flush((peer,))

    def on_disconnected(self, peer: PeerId, now: float) -> list[Action]:
        """Remove a peer, and send its pending statement requests to other peers."""
        state = self._peers.pop(peer, None)
        if state is None:
            return []
        for group in state.groups:
            self._release(peer, group.leaves)
        return self._ask_all(now)

    def on_inventory(self, peer: PeerId, message: Inventory, now: float) -> list[Action]:
        """Handle a peer's announcement of statements, by requesting those that this node lacks.

        A statement that is already requested from another peer is not requested twice. This peer is asked for
        it only if the other one fails to deliver.
        """
        state = self._peers[peer]
        if state.blocks_only:
            return []
        for leaf in message.leaves:
            self._note_known(state, leaf)
            state.announce.pop(leaf, None)
            has_room = len(state.offers) + len(state.spare) < self._limits.offers_per_peer
            if has_room and not self._has_statement(leaf):
                (state.spare if leaf in self._asked else state.offers)[leaf] = None
        return self._ask(peer, now)

    def on_get_statements(self, peer: PeerId, message: GetStatements) -> list[Action]:
        """Answer `GetStatements` with as many of the requested statements as fit in one message."""
        state = self._peers[peer]
        statements = [item for leaf in message.leaves if (item := self._source(leaf)) is not None]
        if not statements:
            return [Send(peer, NotFound(missing=Missing.STATEMENT, hashes=message.leaves))]
        answer = cut_statements([item.encode() for item in statements])
        for item in statements[: len(answer.statements)]:
            self.counts.statements_sent_again += item.leaf in state.sent
            put_bounded(state.sent, item.leaf, None, self._limits.known_per_peer)
            self._note_known(state, item.leaf)
        self.counts.statements_sent += len(answer.statements)
        return [Send(peer, answer)]

    def on_read(self, peer: PeerId, read: ReadStatements, now: float) -> list[Action]:
        """Handle decoded statements from a peer, and request again any that its reply left out."""
        state = self._peers[peer]
        actions: list[Action] = []
        for statement in read.statements:
            self._note_known(state, statement.leaf)
            self.counts.statements_received += 1
            self.counts.statements_repeated += self._has_statement(statement.leaf)
            if self._asked.get(statement.leaf) == peer or self._is_overdue(state, statement.leaf):
                self._checking[statement.leaf] = None
                actions.append(StatementReceived(statement, peer))
        if read.error is not None:
            return [*actions, Punish(peer, read.error.code, read.error.message)]
        self._on_answer(peer, state, {statement.leaf for statement in read.statements}, now)
        return [*actions, *self._ask(peer, now)]

    def _is_overdue(self, state: _RelayPeer, leaf: bytes) -> bool:
        """Return whether to accept a statement that a peer has delivered late.

        That is so if a request to this peer for the statement has timed out, and this node still lacks the
        statement.
        """
        return any(leaf in group.leaves for group in state.overdue) and not self._has_statement(leaf)

    def _on_answer(self, peer: PeerId, state: _RelayPeer, leaves: Collection[bytes], now: float) -> None:
        """Close the requests answered by a peer's reply, which delivered the statements with the hashes `leaves`.

        Statements that were requested but not delivered go to the front of that peer's queue, to be requested
        again.
        """
        for group in self._close(state, lambda item: not item.leaves.keys().isdisjoint(leaves), now):
            self._release(peer, group.leaves)
            for leaf in reversed([leaf for leaf in group.leaves if leaf not in leaves]):
                state.offers[leaf] = None
                state.offers.move_to_end(leaf, last=False)
        for other in self._peers.values():
            for offered in (other.offers, other.spare):
                if offered:
                    for leaf in leaves:
                        offered.pop(leaf, None)

    def _close(
        self, state: _RelayPeer, is_answered: Callable[[_StatementRequest], bool], now: float
    ) -> list[_StatementRequest]:
        """Remove the pending requests that a peer's reply has answered, and return them.

        `is_answered` says whether the reply answers a given request. A late reply, to a request that had
        already timed out, removes only that request and gives an empty list.
        """
        late = next(filter(is_answered, state.overdue), None)
        groups = list(filter(is_answered, state.groups)) if late is None else [late]
        for group in groups:
            state.clock.on_answer(group.asked, now)
            (state.groups if late is None else state.overdue).remove(group)
            state.stalls = 0
        return groups if late is None else []

    def on_not_found(self, peer: PeerId, message: NotFound, now: float) -> list[Action]:
        """Request from other peers the statements that this peer reports it does not have."""
        state = self._peers[peer]
        missing = set(message.hashes)
        for group in self._close(state, lambda item: item.leaves.keys() <= missing, now):
            self._release(peer, group.leaves)
        return self._ask_all(now)

    def on_checked(self, statements: Iterable[Statement]) -> None:
        """Record that the mempool has finished checking these received statements.

        They no longer count as in progress, so a rejected one can be requested from a peer again.
        """
        for statement in statements:
            self._checking.pop(statement.leaf, None)

    def _has_statement(self, leaf: bytes) -> bool:
        return leaf in self._checking or self._source(leaf) is not None

    def on_accepted(self, statement: Statement) -> None:
        """Queue an accepted statement for announcement to every peer not known to have it. `flush` sends the queue."""
        leaf = statement.leaf
        for state in self._peers.values():
            if leaf not in state.known:
                self._announce(state, leaf)

    def offer_again(self, leaves: Iterable[bytes]) -> None:
        """Queue the statements with these hashes to be announced to all peers again.

        A peer whose mempool was full may have dropped them the first time.
        """
        for leaf in leaves:
            for state in self._peers.values():
                state.known.pop(leaf, None)
                self._announce(state, leaf)

    def _announce(self, state: _RelayPeer, leaf: bytes) -> None:
        if not state.blocks_only:
            put_bounded(state.announce, leaf, None, self._limits.announce_per_peer)

    def has_news(self, peer: PeerId) -> bool:
        """Return whether any statement announcements are queued for a peer."""
        state = self._peers.get(peer)
        return state is not None and bool(state.announce)

    def flush(self, peers: Collection[PeerId] | None = None) -> list[Action]:
        """Send the queued announcements to `peers` (default: all), omitting statements that have left the mempool."""
        actions: list[Action] = []
        for peer, state in self._peers.items():
            if not state.announce or (peers is not None and peer not in peers):
                continue
            fresh = [leaf for leaf in state.announce if leaf not in state.known and self._waits(leaf)]
            state.announce.clear()
            for leaf in fresh:
                self._note_known(state, leaf)
            actions += [
                Send(peer, Inventory(leaves=tuple(fresh[start : start + MAX_INVENTORY])))
                for start in range(0, len(fresh), MAX_INVENTORY)
            ]
        return actions

    def on_tick(self, now: float) -> list[Action]:
        """Reassign timed-out requests to other peers, and disconnect peers that keep timing out."""
        actions: list[Action] = []
        for peer, state in self._peers.items():
            late = [group for group in state.groups if self._is_late(state, group, now)]
            for group in late:
                state.groups.remove(group)
                state.overdue.append(group)
                self._release(peer, group.leaves)
                state.offers.update(dict.fromkeys(group.leaves))
            state.stalls += bool(late)
            extra = state.clock.extra_seconds()
            is_stalled = any(self._overdue_seconds(state, group, now) >= extra for group in late)
            if is_stalled and state.stalls >= self._limits.stalls_until_drop:
                detail = f"requests for statements timed out {state.stalls} times in a row"
                actions.append(DropPeer(peer, "stalled", detail))
        return actions + self._ask_all(now)

    def _is_late(self, state: _RelayPeer, group: _StatementRequest, now: float) -> bool:
        """Return whether a request for statements has timed out and should be sent again.

        A slow transfer extends the timeout, unless another peer can supply the statements.
        """
        overdue = self._overdue_seconds(state, group, now)
        if overdue < 0:
            return False
        if overdue >= state.clock.extra_seconds():
            return True
        others = [item for item in self._peers.values() if item is not state]
        if overdue < SHARED_LINE_SECONDS:
            others = [item for item in others if not item.clock.is_transferring()]
        return any(leaf in item.spare or leaf in item.offers for item in others for leaf in group.leaves)

    def _overdue_seconds(self, state: _RelayPeer, group: _StatementRequest, now: float) -> float:
        return now - group.asked - state.clock.waited(group.asked) - self._limits.request_timeout

    def holders(self, leaf: bytes) -> int:
        """Count the peers that have the statement with Merkle leaf hash `leaf`, or to which it was announced."""
        return sum(leaf in state.known for state in self._peers.values())

    def _note_known(self, state: _RelayPeer, leaf: bytes) -> None:
        put_bounded(state.known, leaf, None, self._limits.known_per_peer)

    def _release(self, peer: PeerId, leaves: Iterable[bytes]) -> None:
        """Mark the statements with these hashes as no longer requested from `peer`, so that others can be asked."""
        for leaf in leaves:
            if self._asked.get(leaf) != peer:
                continue
            del self._asked[leaf]
            for state in self._peers.values():
                if leaf in state.spare:
                    del state.spare[leaf]
                    state.offers[leaf] = None

    def _ask_all(self, now: float) -> list[Action]:
        """Request announced statements from all peers, starting with the peers that have the fewest timeouts."""
        order = sorted(self._peers, key=lambda peer: (self._peers[peer].stalls, peer))
        return [action for peer in order for action in self._ask(peer, now)]

    def _ask(self, peer: PeerId, now: float) -> list[Action]:
        """Request statements that one peer announced, up to its request limit and the mempool's capacity."""
        state = self._peers[peer]
        actions: list[Action] = []
        while state.offers and len(state.groups) < self._limits.groups_per_peer:
            room = self._room() - len(self._asked) - len(self._checking)
            wanted = self._take_offers(state, min(self._limits.request_size, room))
            if not wanted:
                break
            self._asked.update(dict.fromkeys(wanted, peer))
            state.groups.append(_StatementRequest(dict.fromkeys(wanted), now))
            actions.append(Send(peer, GetStatements(leaves=tuple(wanted))))
        return actions

    def _take_offers(self, state: _RelayPeer, size: int) -> list[bytes]:
        """Choose up to `size` statements to request from a peer, and return their hashes.

        They are removed from the queue of statements that the peer announced. Statements that this node
        already has, or has requested from another peer, are skipped.
        """
        wanted: list[bytes] = []
        while state.offers and len(wanted) < size:
            leaf, _ = state.offers.popitem(last=False)
            if leaf in self._asked:
                state.spare[leaf] = None
            elif not self._has_statement(leaf):
                wanted.append(leaf)
        return wanted
