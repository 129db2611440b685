"""Works out which block bodies this node lacks on the way to each peer's best block.

It also decides whether a peer's chain is worth downloading, and whether the peer can supply it. A peer may
announce headers and then withhold the bodies, so its headers alone do not show that.
"""

from collections.abc import Iterable, Iterator
from itertools import islice

from facechain.consensus.chain import HeaderNode

from .limits_and_peer_state import ChainPort, SyncLimits, SyncPeer


class ChainPath:
    """The blocks whose bodies must be downloaded to reach one target block, in order of height."""

    def __init__(self, nodes: tuple[HeaderNode, ...]) -> None:
        self._nodes = nodes
        self._position = 0

    def window(self, limit: int) -> Iterator[HeaderNode]:
        """Yield the next blocks of this chain whose bodies have to be downloaded.

        Only `limit` blocks are examined, starting at the first one whose body is missing. Invalid blocks are
        skipped.
        """
        self._skip()
        for node in islice(self._nodes, self._position, self._position + limit):
            if not node.has_body and not node.invalid:
                yield node

    def is_longer_than(self, limit: int) -> bool:
        """Return whether there are more than `limit` blocks from the first missing body up to the target block."""
        self._skip()
        return len(self._nodes) - self._position > limit

    def missing(self) -> int:
        """Return how many block bodies remain to be downloaded to reach the target block."""
        self._skip()
        return sum(not node.has_body for node in islice(self._nodes, self._position, None))

    def _skip(self) -> None:
        while self._position < len(self._nodes) and self._nodes[self._position].has_body:
            self._position += 1


class BodiesToDownload:
    """Works out, for each peer, which blocks this node must download to reach that peer's best block.

    The results are cached, and peers with the same best block share one.
    """

    def __init__(self, chain: ChainPort, limits: SyncLimits) -> None:
        self._chain = chain
        self._limits = limits
        self._paths: dict[HeaderNode, ChainPath] = {}
        self._refused: dict[HeaderNode, tuple[int, bool]] = {}
        """Remembers, for each chain's last block, whether the chain is rejected for forking below a checkpoint.

        Each value is (lowest height at which a fork was allowed at the time, whether the chain is rejected).
        """

    def __len__(self) -> int:
        return len(self._paths)

    def goal(self, state: SyncPeer) -> HeaderNode | None:
        """Return the last block to download from a peer, or None if the peer's chain is not worth downloading.

        The chain normally needs more proof of work than this node's own. The exception is a chain with a
        checkpoint (a block that administrators have signed as final) that this node's chain lacks. Such a
        chain needs only the configured minimum of work.
        """
        chain = self._chain
        pending = chain.pending_checkpoint
        pending_node = None if pending is None else pending.node
        least, candidates = chain.tree.tip.chainwork + 1, (state.best, state.shown)
        if (
            pending_node is not None
            and state.shown is not None
            and chain.tree.is_ancestor(pending_node, state.shown)
        ):
            least, candidates = 0, (None, state.shown)
        for node in candidates:
            if node is None or node.chainwork < least or node.chainwork < self._limits.minimum_chainwork:
                continue
            if not node.invalid and not self.is_refused(node):
                return node
        return None

    def is_refused(self, node: HeaderNode) -> bool:
        """Return whether the chain that ends at the block `node` is rejected for forking below a checkpoint.

        The result is False until all of that chain's bodies have been downloaded.
        """
        lowest = self._chain.lowest_fork
        if not node.linked or not lowest:
            return False
        if self._refused.get(node, (-1, False))[0] != lowest:
            self._refused[node] = lowest, self._chain.tree.fork_point(node).height < lowest
        return self._refused[node][1]

    def path(self, state: SyncPeer) -> ChainPath | None:
        """Return the blocks to download to reach a peer's best block, or None if its chain is not worth downloading."""
        goal = self.goal(state)
        if goal is None:
            return None
        if goal not in self._paths:
            self._paths[goal] = ChainPath(tuple(reversed(self._chain.tree.without_body(goal))))
        return self._paths[goal]

    def windows(self, peers: Iterable[SyncPeer]) -> Iterator[HeaderNode]:
        """Yield the blocks that are next in line for download from any of `peers`.

        This also removes from this object's caches the chains that no peer has any more.
        """
        states = tuple(peers)
        alive = {node for state in states for node in (state.best, state.shown)}
        self._paths = {goal: path for goal, path in self._paths.items() if goal in alive}
        self._refused = {node: cached for node, cached in self._refused.items() if node in alive}
        for path in self.each(states):
            yield from path.window(self._limits.window_blocks)

    def each(self, peers: Iterable[SyncPeer]) -> tuple[ChainPath, ...]:
        """Return one list of blocks to download for each distinct chain that `peers` offer."""
        return tuple({id(path): path for state in peers if (path := self.path(state))}.values())

    def can_follow(self, state: SyncPeer) -> bool:
        """Return whether a peer's chain is worth downloading and the peer may have the next missing body."""
        path = self.path(state)
        if path is None:
            return False
        lowest = next(path.window(self._limits.window_blocks), None)
        return lowest is None or state.may_have(lowest)
