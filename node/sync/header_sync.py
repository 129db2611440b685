"""Downloads block headers from peers and adds those of chains with enough work to the block tree.

If a chain has too little work so far, `low_work_header_check` checks that it reaches enough before any of it
is stored. `body_sync` downloads the bodies.

A `Headers` message is handled in two steps, so that the caller can do the slow signature checks in between.
First :meth:`HeaderSync.sift` selects the headers to store, which costs only a hash or two per header. Then
:meth:`HeaderSync.store` stores them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from facechain.consensus.base.errors import ConsensusError, DecodeError, RuleViolation, Temporary
from facechain.consensus.block import SealedHeader
from facechain.consensus.chain import HeaderNode
from facechain.node.wire.limits import MAX_HEADERS
from facechain.node.wire.messages import GetHeaders, Headers

from .actions import Action, DropPeer, PeerId, Punish, Send
from .equivocation import Equivocations
from .limits_and_peer_state import ChainPort, SyncLimits, SyncPeer, penalty_for
from .low_work_header_check import ChainChanged, ChainEnded, HeaderRules, Presync, check_own_work

ZERO_HASH = bytes(32)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScreenedHeaders:
    """The result of checking the proof of work of block headers that a peer sent.

    It contains either the headers to store, or actions to take instead, such as punishing the peer.
    """

    headers: tuple[SealedHeader, ...] = ()
    """The headers to store, oldest first. Their signatures are not yet verified."""
    is_full: bool = False
    """Whether the peer's `Headers` message had the maximum number of headers, so that more may follow."""
    actions: tuple[Action, ...] = ()
    """Actions to carry out instead of storing headers, such as punishing the sender."""


class HeaderSync:
    """Asks peers for headers, and stores those of chains with enough work."""

    def __init__(
        self,
        chain: ChainPort,
        peers: Mapping[PeerId, SyncPeer],
        limits: SyncLimits,
        rules: HeaderRules | None,
        equivocations: Equivocations,
    ) -> None:
        """Set up the download of block headers from `peers` into `chain`.

        `rules` configures the check that a header chain has enough work before it is stored. If `rules` is
        None, every header that `chain` accepts is stored, however little work its chain has.
        """
        self._equivocations = equivocations
        self._chain = chain
        self._peers = peers
        self._limits = limits
        self._rules = rules

    # The anti-spam work threshold.

    def worth_storing(self) -> int:
        """Return the total proof of work that a peer's chain needs for its headers to be stored right away.

        The threshold is the work of this node's own chain, less `margin_blocks` blocks' worth, so that short
        recent forks pass. It is never below the configured minimum. Only that minimum applies while the node
        is trying to switch to a branch that administrators have signed as final.
        """
        if self._rules is None:
            return 0
        tip = self._chain.tree.tip
        last = tip.chainwork - (0 if tip.parent is None else tip.parent.chainwork)
        near_tip = tip.chainwork - min(tip.chainwork, self._limits.margin_blocks * last)
        pending = self._chain.pending_checkpoint
        if pending is not None and pending.is_away:
            near_tip = 0
        return max(self._limits.minimum_chainwork, near_tip)

    def is_worth_storing(self, sealed: SealedHeader) -> bool:
        """Return False if an announced header should not be stored because its chain has too little work.

        A header with an unknown parent or an invalid proof of work gives True, so that `accept_header`
        reports the problem.
        """
        parent = self._chain.tree.get(sealed.header.previous)
        if parent is None or self._rules is None or self._chain.tree.get(sealed.hash) is not None:
            return True
        try:
            return parent.chainwork + check_own_work(sealed, self._rules.params) >= self.worth_storing()
        except RuleViolation, DecodeError:
            return True  # `accept_header` will reject it and name the rule

    # Requests.

    def ask(self, peer: PeerId, now: float, after: HeaderNode | None = None) -> Action:
        """Return the action that asks a peer for more block headers.

        The request normally continues from the best header that this node knows. If `after` is a header on a
        different branch, the request continues from `after`. While the peer's chain is being checked for
        enough work (presync), the request continues from the last header checked.
        """
        tree, state = self._chain.tree, self._peers[peer]
        start = tree.best_header
        if after is not None and not tree.is_ancestor(after, start):
            start = after
        locator = tree.locator(start)
        if state.presync is not None:
            locator = (state.presync.last_hash, *tree.locator(state.presync.start))
        state.headers_deadline = now + self._limits.headers_timeout
        return Send(peer, GetHeaders(locator=tuple(dict.fromkeys(locator)), stop_hash=ZERO_HASH))

    def serve(self, peer: PeerId, message: GetHeaders) -> Action:
        """Answer a peer's request for block headers.

        The request lists block hashes from the peer's chain. The answer contains the headers of this node's
        chain that follow the first of those blocks that this node recognises.
        """
        return Send(peer, Headers(sealed_headers=self._chain.sealed_headers(self.wanted(message))))

    def wanted(self, message: GetHeaders) -> Sequence[HeaderNode]:
        """Return the block tree nodes whose headers a `GetHeaders` message asks for."""
        tree = self._chain.tree
        return tree.after(tree.locate(message.locator), limit=MAX_HEADERS, stop=message.stop_hash)

    def on_tick(self, peer: PeerId, state: SyncPeer, now: float) -> tuple[list[Action], bool]:
        """Ask a peer for block headers if a request or a retry is due.

        Returns the actions to carry out, and whether the previous header request to that peer has timed out.
        """
        if state.headers_deadline is not None and now >= state.headers_deadline + self._grace_seconds(state):
            state.headers_deadline = None
            return [self.ask(peer, now)], True
        if state.ask_again is not None and now >= state.ask_again and state.headers_deadline is None:
            state.ask_again = None
            return [self.ask(peer, now)], False
        if state.is_ahead and state.headers_deadline is None and not self._is_far_ahead(state.headers_end):
            state.is_ahead = False
            return [self.ask(peer, now, after=state.headers_end)], False
        return [], False

    def _grace_seconds(self, state: SyncPeer) -> float:
        """Return how long to extend a header request's deadline, for queueing behind others and for a slow transfer."""
        return state.clock.waited(self._request_time(state)) + state.clock.extra_seconds()

    def _request_time(self, state: SyncPeer) -> float:
        return (state.headers_deadline or 0.0) - self._limits.headers_timeout

    def _is_far_ahead(self, node: HeaderNode | None) -> bool:
        return node is not None and node.height - self._chain.tree.tip.height >= self._limits.headers_ahead

    # Received headers.

    def sift(
        self, peer: PeerId, headers: Sequence[SealedHeader], *, now: float, now_ms: int
    ) -> ScreenedHeaders:
        """Check the proof of work of a peer's headers, and return those whose chain has enough work to be stored.

        The result may instead contain actions to carry out, such as punishing the peer.
        """
        state = self._peers[peer]
        if state.headers_deadline is not None:
            state.clock.on_answer(self._request_time(state), now)
        state.headers_deadline = None
        headers = self._before_refused(headers)
        is_full = len(headers) == MAX_HEADERS
        work = 0
        for position, sealed in enumerate(headers):
            if position and sealed.header.previous != headers[position - 1].hash:
                detail = f"headers: expected a chain, got a gap at {position}"
                return ScreenedHeaders(actions=(Punish(peer, "bad-prevblk", detail),))
            if self._rules is not None and self._chain.tree.get(sealed.hash) is None:
                try:
                    work += check_own_work(sealed, self._rules.params)
                except (RuleViolation, DecodeError) as error:
                    return ScreenedHeaders(actions=(penalty_for(peer, error),))
        known = headers and self._chain.tree.get(headers[-1].hash)
        if self._rules is None or known:
            state.presync = None  # these headers are already stored, or presync is disabled
            return ScreenedHeaders(headers=tuple(headers), is_full=is_full)
        if state.presync is None:
            below = self._stored_parent(headers)
            if below is None or below.chainwork + work >= self.worth_storing():
                return ScreenedHeaders(headers=tuple(headers), is_full=is_full)
            if not is_full:
                return ScreenedHeaders()  # the peer's whole chain has too little work
            headers = [item for item in headers if self._chain.tree.get(item.hash) is None]
            state.presync = Presync(below, self.worth_storing(), self._rules)
        return self._continue_presync(
            peer, state, state.presync, headers, now=now, now_ms=now_ms, is_full=is_full
        )

    def _before_refused(self, headers: Sequence[SealedHeader]) -> Sequence[SealedHeader]:
        """Cut off a block that the operator refused, and its descendants. The peer is not to blame for them."""
        refused = self._chain.refused_by_operator
        return list(takewhile(lambda item: refused.isdisjoint((item.hash, item.header.previous)), headers))

    def _stored_parent(self, headers: Sequence[SealedHeader]) -> HeaderNode | None:
        """Return the stored header to which the new headers in `headers` attach, or None.

        That is the parent of the first header that this node has not stored. The result is None if the parent
        is unknown, or if no header is new.
        """
        tree = self._chain.tree
        fresh = next((item for item in headers if tree.get(item.hash) is None), None)
        return None if fresh is None else tree.get(fresh.header.previous)

    def _continue_presync(
        self,
        peer: PeerId,
        state: SyncPeer,
        presync: Presync,
        headers: Sequence[SealedHeader],
        *,
        now: float,
        now_ms: int,
        is_full: bool,
    ) -> ScreenedHeaders:
        try:
            released = presync.take(headers, is_full=is_full, now_ms=now_ms)
        except Temporary as error:
            state.presync = None
            self.wait_for_time(state, error, now)
            return ScreenedHeaders()
        except ChainEnded:
            state.presync = None
            return ScreenedHeaders()
        except ChainChanged as error:
            state.presync = None
            return ScreenedHeaders(actions=(DropPeer(peer, "headers-changed", f"headers: {error}"),))
        except RuleViolation as error:
            state.presync = None
            return ScreenedHeaders(actions=(penalty_for(peer, error),))
        if released:
            return ScreenedHeaders(headers=released, is_full=is_full)
        return ScreenedHeaders(actions=(self.ask(peer, now),))

    def store(
        self, peer: PeerId, sifted: ScreenedHeaders, *, now: float, now_ms: int, seals_checked: bool
    ) -> tuple[list[Action], HeaderNode | None, bool]:
        """Store a peer's block headers whose proof of work :meth:`sift` has checked.

        Returns three values: the actions to carry out, the last header that was accepted, and whether the
        peer has no more headers to send. The peer is blamed for a header that breaks a rule or has a bad
        signature. It is not blamed for a missing parent or a timestamp in the future.
        """
        state = self._peers[peer]
        last: HeaderNode | None = None
        is_full = sifted.is_full
        for sealed in sifted.headers:
            try:
                last = self._chain.accept_header(sealed, now_ms=now_ms, seal_checked=seals_checked)
                self._equivocations.on_header(last, now_ms)
            except Temporary as error:
                self.wait_for_time(state, error, now)
                is_full, state.presync = False, None
                break
            except RuleViolation as error:
                state.presync = None
                return [penalty_for(peer, error)], None, False
        if state.presync is not None and not state.presync.is_done:
            return [self.ask(peer, now)], last, False
        state.presync = None
        if last is None or not is_full:
            return [], last, True
        if state.headers_end is not None and state.headers_end.hash == last.hash:
            detail = f"the peer sent the same headers again, up to height {last.height}"
            return [DropPeer(peer, "no-progress", detail)], last, False
        state.headers_end = last
        state.is_ahead = self._is_far_ahead(last)
        return ([] if state.is_ahead else [self.ask(peer, now, after=last)]), last, False

    def wait_for_time(self, state: SyncPeer, error: ConsensusError, now: float) -> None:
        """Schedule another header request to a peer if `error` says that a header's timestamp is in the future.

        The header may be valid by then, and the peer might never announce it again.
        """
        if error.code == "time-too-new" and state.ask_again is None:
            state.ask_again = now + self._limits.future_retry
