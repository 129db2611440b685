"""Bodies: what comes of them is put together, until whole blocks leave as `BlockReady`.

Owns the answers of peers, and announced blocks, which are rebuilt from the mempool. Whom to ask is `body_asking`'s.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ...consensus.base.errors import DecodeError, RuleViolation
from ...consensus.block import SealedHeader
from ...consensus.chain import HeaderNode
from ...consensus.statement import Statement
from ..wire.messages import AnnounceBlock, BodyChunk, Leaves, Missing, NotFound
from .actions import Action, PeerId, Punish
from .assembly import BodyAssembly, StatementByLeaf
from .body_asking import BodyAsking
from .download import Download
from .relay_counts import RelayCounts, leaves_bytes
from .sync_peer import Ask, ChainPort, SyncLimits, SyncPeer, blame


class BodySync(BodyAsking):
    """Asks peers for bodies, and puts together what they and the mempool have."""

    def __init__(
        self,
        chain: ChainPort,
        peers: Mapping[PeerId, SyncPeer],
        source: StatementByLeaf,
        limits: SyncLimits,
        counts: RelayCounts,
    ) -> None:
        """``source`` finds statements that are here already, by leaf."""
        super().__init__(chain, peers, limits, counts)
        self._source = source
        self.assemblies, self.asked = self.downloads.assemblies, self.downloads.owners

    # Announced blocks.

    def on_announced(
        self, peer: PeerId, node: HeaderNode, sealed: SealedHeader, message: AnnounceBlock, now: float
    ) -> list[Action]:
        """Put an announced block together at once, or let it wait for its turn."""
        self._counts.announcements_known += node.has_body or node.hash in self.downloads.ready
        has_list = bool(message.leaves) or message.byte_count == 0
        if not self._takes_announced(node):
            return self.schedule(now)
        if not has_list:
            return self._ask_for_leaves(peer, node, sealed, now)
        download = self.downloads.begun(sealed)
        assembly = download.assembly
        if assembly is None:
            return self.schedule(now)
        if assembly.leaves is None:
            try:
                assembly.set_leaves(message.leaves, message.byte_count)
            except RuleViolation as error:
                if not message.leaves:
                    return self.schedule(now)  # an announcement without leaves of a body that has some
                return [blame(peer, error)]
            assembly.fill(self._source)
        self.downloads[node.hash] = download
        if done := self._finish(download, peer, now):
            self._peers[peer].stalls = 0
            return done + self.schedule(now)
        if not self._peers[peer].may_have(node) or self._is_waited_for(download, node.hash):
            return []
        return [self._ask(peer, download, assembly, now)]

    def _ask_for_leaves(
        self, peer: PeerId, node: HeaderNode, sealed: SealedHeader, now: float
    ) -> list[Action]:
        """Ask who announced a block by its header alone for its leaves: most statements are likely to be here."""
        state = self._peers[peer]
        is_better = node.chainwork > self._chain.tree.tip.chainwork
        has_room = len(state.in_flight) < self._limits.in_flight_per_peer
        is_fresh = node.hash not in self.downloads and self._may_ask(peer, node)
        if not (is_better and has_room and is_fresh and state.has_get_leaves):
            return self.schedule(now)
        return [self._ask_leaves(peer, sealed, now)]

    def _is_waited_for(self, download: Download, block_hash: bytes) -> bool:
        """Tell whether somebody has to bring more of a body than its leaves, which are here."""
        if download.owner is None:
            return False
        ask = self._peers[download.owner].in_flight.get(block_hash)
        return ask is None or not ask.is_leaves

    def _takes_announced(self, node: HeaderNode) -> bool:
        """Tell whether an announced block is put together at once, and not in its turn."""
        assemblies, ready = self.downloads.assemblies, self.downloads.ready
        return not (
            node.has_body
            or node.hash in ready
            or node.parent is None
            or not (node.parent.has_body or node.parent.hash in ready)
            or node.chainwork < self._limits.minimum_chainwork
            or (node.hash not in assemblies and len(assemblies) >= self._limits.assemblies)
        )

    # Answers.

    def on_body_chunk(self, peer: PeerId, message: BodyChunk, now: float) -> list[Action]:
        """Check a chunk against the header and its leaves; ask for the rest or finish the block."""
        state = self._peers[peer]
        ask = state.in_flight.get(message.block_hash)
        is_expected = ask is not None and message.start == ask.start
        if not is_expected and state.take_overdue(message.block_hash, message.start):
            state.on_answer(now, self._limits)
            return []  # came after its deadline; it was asked for again, perhaps of somebody else
        if ask is None or ask.start is None:
            return []
        self._answered(peer, message.block_hash)
        assembly = _wanted(ask)
        if assembly is None:
            return self._go_on(peer, ask, now)
        brings_leaves = assembly.leaves is None and (bool(message.leaves) or not message.byte_count)
        if not brings_leaves and (message.start != ask.start or not message.statements):
            detail = f"BodyChunk: expected statements from {ask.start} on, got {len(message.statements)}"
            return [Punish(peer, "empty-chunk", detail), *self.schedule(now)]
        try:
            if brings_leaves:
                assembly.set_leaves(message.leaves, message.byte_count)
                assembly.fill(self._source)
            statements = [Statement.decode(item) for item in message.statements]
            assembly.add(message.start, statements)
        except (RuleViolation, DecodeError) as error:
            self.downloads.drop(message.block_hash)
            return [blame(peer, error), *self.schedule(now)]
        self._counts.statements_fetched += len(statements)
        self._counts.block_bytes += sum(map(len, message.statements)) + leaves_bytes(len(message.leaves))
        return self._go_on(peer, ask, now)

    def on_leaves(self, peer: PeerId, message: Leaves, now: float) -> list[Action]:
        """Check the leaves of a body against its header; ask for what is not here, or finish the block."""
        ask = self._peers[peer].in_flight.get(message.block_hash)
        self._counts.block_bytes += leaves_bytes(len(message.leaves))
        if ask is None or not ask.is_leaves:
            return []  # came after its deadline
        self._answered(peer, message.block_hash)
        assembly = _wanted(ask)
        if assembly is not None:
            try:
                assembly.set_leaves(message.leaves, message.byte_count)
            except RuleViolation as error:
                self.downloads.drop(message.block_hash)
                return [blame(peer, error), *self.schedule(now)]
            assembly.fill(self._source)
        return self._go_on(peer, ask, now)

    def on_statements(self, peer: PeerId, statements: Sequence[Statement], now: float) -> list[Action]:
        """Give statements that came, with checked payloads, to the bodies that wait for them."""
        state, leaves = self._peers.get(peer), {item.leaf for item in statements}
        asks = {} if state is None else state.in_flight
        answered = {item: ask for item, ask in asks.items() if not leaves.isdisjoint(ask.leaves)}
        actions: list[Action] = []
        for block_hash, download in list(self.downloads.items()):
            if download.assembly is None:
                continue
            before = download.assembly.received_bytes
            taken = download.assembly.add_by_leaf(statements)
            self._counts.statements_fetched += taken
            self._counts.block_bytes += download.assembly.received_bytes - before
            if taken and block_hash not in answered:
                actions += self._finish(download, peer, now)
        for block_hash, ask in answered.items():
            self._answered(peer, block_hash)
            actions += self._go_on(peer, ask, now)
        return actions + (self.schedule(now) if actions else [])

    def on_not_found(self, peer: PeerId, message: NotFound, now: float) -> list[Action]:
        """A peer lacks something: ask another one, or for the body instead of statements of it."""
        state = self._peers[peer]
        if message.missing is not Missing.STATEMENT:
            for block_hash in message.hashes:
                if block_hash not in state.in_flight:
                    continue
                state.clock.on_answer(state.in_flight[block_hash].asked, now)
                self._answered(peer, block_hash)
                if message.missing is Missing.BODY:
                    state.lacks.add(block_hash)
            return self.schedule(now)
        actions: list[Action] = []
        for block_hash, ask in list(state.in_flight.items()):
            if not ask.leaves.isdisjoint(message.hashes):
                self._answered(peer, block_hash)
                actions += self._go_on(peer, ask, now, whole=True)
        return actions

    def _go_on(self, peer: PeerId, ask: Ask, now: float, *, whole: bool = False) -> list[Action]:
        """A peer answered: hand the body out if it is complete, or ask for the rest unless somebody else was asked.

        `whole`: ask for a chunk, whatever is missing.
        """
        state, assembly, download = self._peers[peer], _wanted(ask), ask.download
        since = ask.since + state.clock.waited(ask.asked)
        state.on_answer(now, self._limits, asked=ask.asked, whole=assembly is not None and assembly.is_whole)
        if assembly is None or download is None:
            return self.schedule(now)  # somebody else completed the body, or spoilt it
        if done := self._finish(download, peer, now):
            return done + self.schedule(now)
        if download.owner is not None or not self._budget.has_room(assembly):
            return self.schedule(now)
        return [self._ask(peer, download, assembly, now, since=since, whole=whole)]

    def _finish(self, download: Download, peer: PeerId, now: float) -> list[Action]:
        """Hand a body out if all of it is here."""
        assembly = download.assembly
        block = None if assembly is None else assembly.block()
        if assembly is None or block is None:
            return []
        self._window.on_body()
        self._counts.statements_reused += assembly.reused
        return [self._hand_out(download, block, peer, now)]

    # The chain's moves.

    def on_refused(self, block_hash: bytes) -> None:
        """A finished block was not taken: when that was not the header's fault, its body is asked for again.

        That holds for an empty one too, which would else be handed out and refused without end.
        """
        if block_hash not in self.downloads.ready:
            return
        del self.downloads[block_hash]
        if not self.is_settled(block_hash) and (sealed := self._chain.sealed_header(block_hash)):
            self.downloads[block_hash] = self.downloads.begun(sealed)

    def is_settled(self, block_hash: bytes) -> bool:
        """Tell whether a block is here, refused, or not known any more."""
        node = self._chain.tree.get(block_hash)
        return node is None or node.has_body or node.invalid

    def forget_settled(self, now: float) -> PeerId | None:
        """Let go of blocks that are here, refused, not wanted any more, or that nobody could connect.

        Returns the peer that brought the block which is the tip now, once.
        """
        brought: PeerId | None = None
        wanted = {node.hash for node in self.paths.windows(self._peers.values())}
        for block_hash, download in list(self.downloads.items()):
            if ready := download.ready:
                is_over = now >= ready.deadline
            else:
                is_over = download.owner is None and block_hash not in wanted
            if not is_over and not self.is_settled(block_hash):
                continue
            self.downloads.drop(block_hash)
            if ready is not None and block_hash == self._chain.tree.tip.hash:
                brought = ready.peer
        return brought


def _wanted(ask: Ask) -> BodyAssembly | None:
    """Return the body that an answer is for, unless it was completed or spoilt meanwhile."""
    return None if ask.download is None else ask.download.assembly
