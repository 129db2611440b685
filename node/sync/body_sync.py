"""Assembles block bodies from peers' replies, and hands each complete block to the chain in a `BlockReady` action.

Newly announced blocks are rebuilt from the mempool where possible. The module `body_requests` decides which
peer is asked for what.
"""

from collections.abc import Mapping, Sequence

from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.block import SealedHeader
from facechain.consensus.chain import HeaderNode
from facechain.consensus.statement import Statement
from facechain.node.wire.messages import AnnounceBlock, BodyChunk, Leaves, Missing, NotFound

from .actions import Action, PeerId, Punish
from .body_assembly import BodyAssembly, StatementByLeaf
from .body_download_state import Download
from .body_requests import BodyRequester
from .limits_and_peer_state import BodyRequest, ChainPort, SyncLimits, SyncPeer, penalty_for
from .relay_counts import RelayCounts, leaves_bytes


class BodySync(BodyRequester):
    """Downloads block bodies, combining peers' replies with statements that the node already has."""

    def __init__(
        self,
        chain: ChainPort,
        peers: Mapping[PeerId, SyncPeer],
        source: StatementByLeaf,
        limits: SyncLimits,
        counts: RelayCounts,
    ) -> None:
        """Set up the download of block bodies from `peers`.

        `source` looks up a statement by its Merkle leaf hash among those that the node already has. Such
        statements are not downloaded.
        """
        super().__init__(chain, peers, limits, counts)
        self._source = source
        self.assemblies, self.asked = self.downloads.assemblies, self.downloads.owners

    # Announced blocks.

    def on_announced(
        self, peer: PeerId, node: HeaderNode, sealed: SealedHeader, message: AnnounceBlock, now: float
    ) -> list[Action]:
        """Start to rebuild the body of a block that a peer announced, and return the resulting actions.

        Statements that this node already has are reused, and the others are requested. If the body cannot be
        rebuilt now, it is left to the regular block download.
        """
        self._counts.announcements_known += node.has_body or node.hash in self.downloads.ready
        has_list = bool(message.leaves) or message.byte_count == 0
        if not self._assembles_now(node):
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
                    return self.schedule(now)  # a header-only announcement of a non-empty block
                return [penalty_for(peer, error)]
            assembly.fill(self._source)
        self.downloads[node.hash] = download
        if done := self._finish(download, peer, now):
            self._peers[peer].stalls = 0
            return done + self.schedule(now)
        if not self._peers[peer].may_have(node) or self._has_pending_request(download, node.hash):
            return []
        return [self._ask(peer, download, assembly, now)]

    def _ask_for_leaves(
        self, peer: PeerId, node: HeaderNode, sealed: SealedHeader, now: float
    ) -> list[Action]:
        """Ask a peer which statements are in a block of which it announced only the header.

        The statements are probably in the mempool already, so only their Merkle leaf hashes are requested. If
        that request is not possible or useful now, the block is left to the regular download.
        """
        state = self._peers[peer]
        is_better = node.chainwork > self._chain.tree.tip.chainwork
        has_room = len(state.in_flight) < self._limits.in_flight_per_peer
        is_fresh = node.hash not in self.downloads and self._may_ask(peer, node, now)
        if not (is_better and has_room and is_fresh):
            return self.schedule(now)
        return [self._ask_leaves(peer, sealed, now)]

    def _has_pending_request(self, download: Download, block_hash: bytes) -> bool:
        """Return whether a peer has been asked for this block's statements and has not answered yet.

        A request for only the list of the statements' hashes does not count.
        """
        if download.owner is None:
            return False
        ask = self._peers[download.owner].in_flight.get(block_hash)
        return ask is None or not ask.is_leaves

    def _assembles_now(self, node: HeaderNode) -> bool:
        """Return whether to collect an announced block's body at once, without waiting for the regular block download."""
        assemblies, ready = self.downloads.assemblies, self.downloads.ready
        return not (
            node.has_body
            or node.hash in ready
            or node.parent is None
            or not (node.parent.has_body or node.parent.hash in ready)
            or node.chainwork < self._limits.minimum_chainwork
            or (node.hash not in assemblies and len(assemblies) >= self._limits.assemblies)
        )

    # Replies.

    def on_body_chunk(self, peer: PeerId, message: BodyChunk, now: float) -> list[Action]:
        """Verify and add a received chunk of a block body, then request the rest or finish the block."""
        state = self._peers[peer]
        ask = state.in_flight.get(message.block_hash)
        is_expected = ask is not None and message.start == ask.start
        if not is_expected and state.take_overdue(message.block_hash, message.start):
            state.on_answer(now, self._limits)
            return []  # a late reply; the chunk has been requested again
        if ask is None or ask.start is None:
            return []
        self._answered(peer, message.block_hash)
        assembly = _assembly_of(ask)
        if assembly is None:
            return self._continue_download(peer, ask, now)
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
            return [penalty_for(peer, error), *self.schedule(now)]
        self._counts.statements_fetched += len(statements)
        self._counts.block_bytes += sum(map(len, message.statements)) + leaves_bytes(len(message.leaves))
        return self._continue_download(peer, ask, now)

    def on_leaves(self, peer: PeerId, message: Leaves, now: float) -> list[Action]:
        """Handle a peer's list of the statements in a block, given as Merkle leaf hashes.

        The list is checked against the block's header. The statements that this node lacks are then
        requested. If it lacks none, the block is passed to the chain.
        """
        ask = self._peers[peer].in_flight.get(message.block_hash)
        self._counts.block_bytes += leaves_bytes(len(message.leaves))
        if ask is None or not ask.is_leaves:
            return []  # a late reply
        self._answered(peer, message.block_hash)
        assembly = _assembly_of(ask)
        if assembly is not None:
            try:
                assembly.set_leaves(message.leaves, message.byte_count)
            except RuleViolation as error:
                self.downloads.drop(message.block_hash)
                return [penalty_for(peer, error), *self.schedule(now)]
            assembly.fill(self._source)
        return self._continue_download(peer, ask, now)

    def on_statements(self, peer: PeerId, statements: Sequence[Statement], now: float) -> list[Action]:
        """Add received statements to the partly downloaded block bodies that lack them.

        The caller must have checked each payload against its hash.
        """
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
            actions += self._continue_download(peer, ask, now)
        return actions + (self.schedule(now) if actions else [])

    def on_not_found(self, peer: PeerId, message: NotFound, now: float) -> list[Action]:
        """Handle a peer's reply that it lacks requested data.

        A missing block body is requested from another peer. If single statements are missing, the request is
        repeated for a consecutive range of the body.
        """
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
                actions += self._continue_download(peer, ask, now, whole=True)
        return actions

    def _continue_download(
        self, peer: PeerId, ask: BodyRequest, now: float, *, whole: bool = False
    ) -> list[Action]:
        """Continue downloading a block body after a peer has answered the request `ask`.

        A complete block is passed to the chain. The rest of an incomplete one is requested from the same
        peer, unless another peer has been asked for it or the downloads in progress have reached their total
        size limit. With `whole`, the request is for a consecutive range of statements, even if few are
        missing.
        """
        state, assembly, download = self._peers[peer], _assembly_of(ask), ask.download
        since = ask.since + state.clock.waited(ask.asked)
        state.on_answer(now, self._limits, asked=ask.asked, whole=assembly is not None and assembly.is_whole)
        if assembly is None or download is None:
            return self.schedule(now)  # another peer completed the body or sent invalid data for it
        if done := self._finish(download, peer, now):
            return done + self.schedule(now)
        if download.owner is not None and state.clock.is_transferring():
            download.is_line_slow |= self._peers[download.owner].clock.is_transferring()
        if download.owner is not None or not self._budget.has_room(assembly):
            return self.schedule(now)
        return [self._ask(peer, download, assembly, now, since=since, whole=whole)]

    def _finish(self, download: Download, peer: PeerId, now: float) -> list[Action]:
        """Return the action that passes a fully downloaded block to the chain, or [] if parts are still missing."""
        assembly = download.assembly
        block = None if assembly is None else assembly.block()
        if assembly is None or block is None:
            return []
        self._window.on_body()
        self._counts.statements_reused += assembly.reused
        return [self._emit_block(download, block, peer, now)]

    # Feedback from the chain.

    def on_refused(self, block_hash: bytes) -> None:
        """Handle the chain's rejection of a block. If the block was not marked invalid, prepare to download it again.

        This time the body is requested from a peer even if the header shows it to be empty. Otherwise the
        node would rebuild and reject the empty block in an endless loop.
        """
        if block_hash not in self.downloads.ready:
            return
        del self.downloads[block_hash]
        if not self.is_settled(block_hash) and (sealed := self._chain.sealed_header(block_hash)):
            self.downloads[block_hash] = self.downloads.begun(sealed)

    def is_settled(self, block_hash: bytes) -> bool:
        """Return whether a block needs no download because it is stored, invalid or no longer a known header."""
        node = self._chain.tree.get(block_hash)
        return node is None or node.has_body or node.invalid

    def forget_settled(self, now: float) -> PeerId | None:
        """Discard the block downloads that are finished or no longer useful.

        These are the downloads of blocks that are stored, are invalid, are no longer wanted, or have waited
        too long to be added to the chain. If one of them is the download of the chain's newest block, the
        peer that delivered it is returned; otherwise None.
        """
        tip_source: PeerId | None = None
        wanted = {node.hash for node in self.paths.windows(self._peers.values())}
        for block_hash, download in list(self.downloads.items()):
            if ready := download.ready:
                is_over = now >= ready.deadline
            else:
                is_unwanted = download.owner is None and block_hash not in wanted
                is_over = is_unwanted and not self._may_resume(download, now)
            if not is_over and not self.is_settled(block_hash):
                continue
            self.downloads.drop(block_hash)
            if ready is not None and block_hash == self._chain.tree.tip.hash:
                tip_source = ready.peer
        return tip_source

    def _may_resume(self, download: Download, now: float) -> bool:
        """Return whether to keep a partly received body that no peer currently offers.

        This lets the download resume after a dropped connection.
        """
        if download.assembly is None or not download.assembly.received_bytes:
            return False
        if now - download.asked >= self._limits.resume_seconds:
            return False
        tree = self._chain.tree
        return tree.best_header.chainwork > tree.tip.chainwork


def _assembly_of(ask: BodyRequest) -> BodyAssembly | None:
    """Return the partly downloaded block body that `ask` requested; None if it is now complete or was discarded."""
    return None if ask.download is None else ask.download.assembly
