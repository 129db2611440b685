"""Decides which block bodies to request from which peer, and when to try another peer.

The bodies of each peer's best chain are downloaded in a sliding window. A chain is downloaded only if it has
more work than the tip and at least the configured minimum, and only from peers that sent its headers. A chain
whose bodies are withheld thus cannot block another. A body that its header shows to be empty is never
requested. `body_sync` handles the replies.
"""

from collections.abc import Container, Iterator, Mapping
from heapq import nsmallest
from itertools import tee
from typing import Final

from facechain.consensus.block import EMPTY_BODY, Block, SealedHeader
from facechain.consensus.chain import HeaderNode
from facechain.node.wire.limits import CHUNK_BYTES, MAX_INVENTORY
from facechain.node.wire.messages import GetBody, GetLeaves, GetStatements

from .actions import Action, BlockReady, PeerId, Send
from .bodies_to_download import BodiesToDownload, ChainPath
from .body_assembly import BodyAssembly
from .body_download_state import Download, Downloads, ReadyBlock
from .download_stall_detection import WindowStall
from .limits_and_peer_state import BodyRequest, ChainPort, SyncLimits, SyncPeer
from .relay_counts import RelayCounts
from .request_timeouts import SHARED_LINE_SECONDS

UNKNOWN_BODY_BYTES: Final = CHUNK_BYTES
"""Size in bytes assumed for a block body whose real size is not known yet.

It equals the most that a peer can send in one reply.
"""

EMPTY_BODY_ROOT: Final = EMPTY_BODY.root()


def expected_bytes(assembly: BodyAssembly) -> int:
    """Return the full size of a block body, or an estimate if its size is not yet known."""
    return UNKNOWN_BODY_BYTES if assembly.leaves is None else assembly.byte_count


class BodyBudget:
    """Enforces the limit on the total bytes of block bodies being downloaded.

    A requested body counts with its full size, or as one chunk while its size is unknown. A partial body with no
    pending request counts with the bytes received so far. One body is always allowed, however large.
    """

    def __init__(
        self, assemblies: Mapping[bytes, BodyAssembly], asked: Container[bytes], limit_bytes: int
    ) -> None:
        """Limit the block bodies being downloaded to `limit_bytes` in total.

        `assemblies` maps block hashes to partly downloaded bodies. `asked` contains the hashes of the blocks
        with a pending request.
        """
        self._assemblies = assemblies
        self._asked = asked
        self._limit_bytes = limit_bytes

    def has_room(self, assembly: BodyAssembly) -> bool:
        """Return whether this block body can be requested without exceeding the size limit on all downloads together."""
        total, others = expected_bytes(assembly), 0
        for block_hash, other in self._assemblies.items():
            if other is assembly:
                continue
            if block_hash in self._asked:
                others += 1
                total += max(expected_bytes(other), other.received_bytes)
            else:
                total += other.received_bytes
        return not others or total <= self._limit_bytes


class BodyRequester:
    """Decides which block bodies to request from which peer.

    It requests only a limited number of blocks beyond the first missing one, and limits each peer's requests.
    """

    def __init__(
        self,
        chain: ChainPort,
        peers: Mapping[PeerId, SyncPeer],
        limits: SyncLimits,
        counts: RelayCounts | None = None,
    ) -> None:
        self._counts = counts or RelayCounts()
        self._chain = chain
        self._limits = limits
        self._peers = peers
        self.downloads = Downloads()
        self.paths = BodiesToDownload(chain, limits)
        owners, ready = self.downloads.owners, self.downloads.ready
        self._window = WindowStall(peers, self.paths, owners, ready, limits)
        self._budget = BodyBudget(self.downloads.assemblies, owners, limits.in_flight_bytes)
        self._silent_work: int | None = None
        """The chainwork of a silent peer that has just lost a request. Peers with more are asked first."""

    # Requests.

    def schedule(self, now: float) -> list[Action]:
        """Return the requests to send to peers for the next missing block bodies, lowest height first.

        Only a limited number of blocks after the first missing one are requested, and each peer gets a
        limited number of requests.
        """
        waiting = sum(ready.size_bytes for ready in self.downloads.ready.values())
        limit = self._limits.in_flight_per_peer
        free: dict[int, Iterator[HeaderNode]] = {}
        candidates: list[tuple[tuple[int, bool], int, PeerId, Iterator[HeaderNode]]] = []
        for peer, state in self._peers.items():
            if len(state.in_flight) < limit and (path := self.paths.path(state)) is not None:
                # Peers on the same chain share an iterator, so requested bodies are skipped only once.
                free[id(path)], own = tee(free.get(id(path)) or self._unrequested(path))
                is_behind = self._silent_work is not None and not state.has_work(self._silent_work + 1)
                candidates.append(((state.stalls, is_behind), len(state.in_flight), peer, own))
        self._silent_work = None
        actions: list[Action] = []
        while candidates and waiting <= self._limits.ready_bytes:
            rank, pending, peer, nodes = candidates.pop(
                candidates.index(min(candidates, key=lambda item: item[:3]))
            )
            node = next((item for item in nodes if self._may_ask(peer, item, now)), None)
            sealed = None if node is None else self._chain.sealed_header(node.hash)
            if sealed is None:
                continue
            if sealed.header.body_root == EMPTY_BODY_ROOT and sealed.hash not in self.downloads:
                download = self.downloads[sealed.hash] = Download(assembly=None)
                actions.append(self._emit_block(download, Block(sealed, EMPTY_BODY), peer, now))
                candidates.append((rank, pending, peer, nodes))
                continue
            download = self.downloads.begun(sealed)
            if download.assembly is None or not self._budget.has_room(download.assembly):
                break
            self.downloads[sealed.hash] = download
            actions.append(self._ask(peer, download, download.assembly, now))
            if pending + 1 < limit:
                candidates.append((rank, pending + 1, peer, nodes))
        self._drop_surplus()
        return actions

    def _drop_surplus(self) -> None:
        """Discard downloads that no peer is assigned to, if there are more downloads than the limits allow.

        Peers leave them behind when they disconnect, time out or lack a body. Those with the fewest received
        bytes go first, and are begun again when their turn comes. Empty blocks go last, because their entry
        keeps a rejected one from being rebuilt at once.
        """
        most = self._limits.assemblies + len(self._peers) * self._limits.in_flight_per_peer
        if len(self.downloads) <= most:
            return
        awaited = {block_hash for state in self._peers.values() for block_hash in state.in_flight}

        def worth(assembly: BodyAssembly) -> tuple[bool, bool, int, int]:
            header, is_awaited = assembly.sealed.header, assembly.sealed.hash in awaited
            return header.body_root == EMPTY_BODY_ROOT, is_awaited, assembly.received_bytes, -header.height

        assemblies = self.downloads.assemblies.items()
        idle = [assembly for block_hash, assembly in assemblies if block_hash not in self.downloads.owners]
        for assembly in nsmallest(len(assemblies) - most, idle, key=worth):
            self.downloads.drop(assembly.sealed.hash)

    def _emit_block(self, download: Download, block: Block, peer: PeerId, now: float) -> Action:
        """Mark a download as complete, and return the action that passes its block to the chain."""
        deadline = now + self._limits.body_timeout_max
        download.ready = ReadyBlock(deadline=deadline, size_bytes=download.size_bytes, peer=peer)
        download.assembly = download.owner = None
        self._counts.blocks += 1
        return BlockReady(block, peer)

    def _unrequested(self, path: ChainPath) -> Iterator[HeaderNode]:
        """Yield the next blocks of a peer's chain (`path`) that still have to be requested.

        The search starts at the first block whose body is missing, and covers at most `window_blocks` blocks.
        """
        return (node for node in path.window(self._limits.window_blocks) if self._is_unrequested(node))

    def _is_unrequested(self, node: HeaderNode) -> bool:
        download = self.downloads.get(node.hash)
        return download is None or (download.owner is None and download.ready is None)

    def _may_ask(self, peer: PeerId, node: HeaderNode, now: float) -> bool:
        state = self._peers[peer]
        if not self._is_unrequested(node) or node.hash in state.in_flight:
            return False
        return state.may_have(node) and not self._is_worth_waiting(node.hash, now)

    def _is_worth_waiting(self, block_hash: bytes, now: float) -> bool:
        """Return whether to keep waiting for a body instead of requesting it from another peer.

        This is the case while the body is arriving over a slow connection, which a second request would only
        slow down.
        """
        download = self.downloads.get(block_hash)
        if download is None or not download.is_line_slow or now - download.asked >= SHARED_LINE_SECONDS:
            return False
        senders = (state for state in self._peers.values() if block_hash in state.in_flight)
        return any(state.clock.is_transferring() for state in senders)

    def _ask(
        self,
        peer: PeerId,
        download: Download,
        assembly: BodyAssembly,
        now: float,
        *,
        since: float | None = None,
        whole: bool = False,
    ) -> Action:
        """Return the action that asks a peer for the missing statements of a block body.

        If few are missing, they are requested individually by hash. Otherwise, or with `whole`, the request
        is for consecutive statements from the first missing one.
        """
        block_hash, missing = assembly.sealed.hash, assembly.missing_leaves()
        few = missing and (assembly.reused or len(missing) <= 1) and len(missing) <= MAX_INVENTORY
        by_leaf = bool(few) and not whole
        start = None if by_leaf else assembly.next_start()
        ask = BodyRequest(
            deadline=now + self._peers[peer].timeout,
            since=now if since is None else since,
            start=start,
            asked=now,
            leaves=frozenset(missing if by_leaf else ()),
            download=download,
        )
        self._note_asked(peer, block_hash, ask, download)
        if start is None:
            return Send(peer, GetStatements(leaves=missing))
        return Send(peer, GetBody(block_hash=block_hash, start=start, with_leaves=assembly.leaves is None))

    def _ask_leaves(self, peer: PeerId, sealed: SealedHeader, now: float) -> Action:
        """Return the action that asks a peer for just the Merkle leaf hashes of a new block's statements."""
        download = self.downloads[sealed.hash] = self.downloads.begun(sealed)
        deadline = now + self._peers[peer].timeout
        ask = BodyRequest(
            deadline=deadline, since=now, start=None, is_leaves=True, asked=now, download=download
        )
        self._note_asked(peer, sealed.hash, ask, download)
        return Send(peer, GetLeaves(block_hash=sealed.hash))

    def _note_asked(self, peer: PeerId, block_hash: bytes, ask: BodyRequest, download: Download) -> None:
        state = self._peers[peer]
        if block_hash in state.in_flight:
            state.give_up(block_hash, self._limits)
        state.in_flight[block_hash] = ask
        download.owner, download.asked = peer, ask.asked

    # Timeouts.

    def on_disconnected(self, peer: PeerId, state: SyncPeer) -> None:
        """Release a disconnected peer's pending body requests, so that they can go to other peers."""
        for block_hash in state.in_flight:
            self._release(peer, block_hash)

    def is_late(self, peer: PeerId, state: SyncPeer, now: float) -> bool:
        """Cancel a peer's timed-out body requests, and return whether there were any.

        During a slow transfer, the requests are cancelled later. Meanwhile, other peers may be asked for the
        same bodies.
        """
        late = self._late_bodies(peer, state, now)
        for block_hash in late:
            self._release(peer, block_hash)
        if late and (extra := state.clock.extra_seconds()):
            late = self._late_bodies(peer, state, now - extra)
        for block_hash in late:
            self._release(peer, block_hash)
            state.give_up(block_hash, self._limits)
        return bool(late)

    def _late_bodies(self, peer: PeerId, state: SyncPeer, now: float) -> list[bytes]:
        late = [item for item, ask in state.in_flight.items() if ask.is_silent(now, state.clock)]
        if state.in_flight and not late:
            return self._overdue_body(peer, state, now)
        return late

    def _overdue_body(self, peer: PeerId, state: SyncPeer, now: float) -> list[bytes]:
        """Check whether a peer's oldest request for a block body has timed out.

        Returns a list that contains the block's hash if so, and an empty list if not. A large body gets extra
        time, but during that time other peers may be asked for it too.
        """
        block_hash, ask = next(iter(state.in_flight.items()))
        size_bytes = 0 if ask.download is None else ask.download.size_bytes
        if ask.is_late(now, self._limits, state.clock, size_bytes):
            return [block_hash]
        if ask.own_seconds(now, state.clock) >= self._limits.body_timeout_max:
            self._release(peer, block_hash)
        return []

    def on_window(self, now: float) -> PeerId | None:
        """Return the peer whose slow reply holds up the block download, or None if there is none.

        Its pending bodies can then be requested from other peers.
        """
        stall = self._window.find(now)
        if stall is None:
            return None
        state = self._peers[stall[0]]
        for block_hash in state.in_flight:
            self._release(stall[0], block_hash)
        if state.best is not None and not state.clock.may_be_alive():
            self._silent_work = state.best.chainwork
        return stall[0]

    def _release(self, peer: PeerId, block_hash: bytes) -> None:
        """Stop waiting for `peer` to deliver a block body, so that another peer can be asked for it.

        If `peer` still replies, its reply is accepted.
        """
        download = self.downloads.get(block_hash)
        if download is not None and download.owner == peer:
            download.owner = None

    def _answered(self, peer: PeerId, block_hash: bytes) -> None:
        """Remove a peer's pending request for a block body."""
        self._release(peer, block_hash)
        del self._peers[peer].in_flight[block_hash]
