"""Works out which block bodies this node lacks on the way to each peer's best block.

It also decides whether a peer's chain is worth downloading and whether the peer can supply it. Headers alone
are not enough, because a peer can withhold the bodies.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice

from ...consensus.chain import HeaderNode
from .sync_state import ChainPort, SyncLimits, SyncPeer


class ChainPath:
    """The blocks whose bodies must be downloaded to reach one target block, in order of height."""

    def __init__(self, nodes: tuple[HeaderNode, ...]) -> None:
        self._nodes = nodes
        self._position = 0

    def window(self, limit: int) -> Iterator[HeaderNode]:
        """Yield the blocks that still need a body in the download window: `limit` blocks from the first missing one."""
        self._skip()
        for node in islice(self._nodes, self._position, self._position + limit):
            if not node.has_body and not node.invalid:
                yield node

    def is_longer_than(self, limit: int) -> bool:
        """Return whether more than `limit` blocks remain on this chain, counting from the first missing body."""
        self._skip()
        return len(self._nodes) - self._position > limit

    def missing(self) -> int:
        """Return how many block bodies remain to be downloaded to reach the target block."""
        self._skip()
        return sum(not node.has_body for node in islice(self._nodes, self._position, None))

    def _skip(self) -> None:
        while self._position < len(self._nodes) and self._nodes[self._position].has_body:
            self._position += 1


class ChainPaths:
    """Caches the `ChainPath` to each peer's best block. Peers with the same best block share one."""

    def __init__(self, chain: ChainPort, limits: SyncLimits) -> None:
        self._chain = chain
        self._limits = limits
        self._paths: dict[HeaderNode, ChainPath] = {}
        self._refused: dict[HeaderNode, tuple[int, bool]] = {}
        """Cached results of `is_refused`, by block: the lowest allowed fork height at the time, and the result."""

    def __len__(self) -> int:
        return len(self._paths)

    def goal(self, state: SyncPeer) -> HeaderNode | None:
        """Return the block on a peer's chain to download towards, or None if that chain is not worth downloading.

        The block normally needs more work than the local tip. If the peer's chain contains a checkpoint that
        the active chain lacks, the configured minimum work is enough.
        """
        chain = self._chain
        called = None if chain.call is None else chain.call.node
        least = max(chain.tree.tip.chainwork + 1, self._limits.minimum_chainwork)
        candidates = (state.best, state.shown)
        if (
            called is not None
            and state.shown is not None
            and self._chain.tree.is_ancestor(called, state.shown)
        ):
            least, candidates = self._limits.minimum_chainwork, (None, state.shown)
        good = (node for node in candidates if node is not None and not node.invalid)
        return next((node for node in good if node.chainwork >= least and not self.is_refused(node)), None)

    def is_refused(self, node: HeaderNode) -> bool:
        """Return whether a fully downloaded chain is rejected because it forks below a checkpoint."""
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
        """Yield the blocks in the download window of every peer's best chain, and evict unused paths from the cache."""
        states = tuple(peers)
        alive = {node for state in states for node in (state.best, state.shown)}
        self._paths = {goal: path for goal, path in self._paths.items() if goal in alive}
        self._refused = {node: cached for node, cached in self._refused.items() if node in alive}
        for path in self.each(states):
            yield from path.window(self._limits.window_blocks)

    def each(self, peers: Iterable[SyncPeer]) -> tuple[ChainPath, ...]:
        """Return the sequences of blocks to download to reach these peers' best blocks, without duplicates."""
        return tuple({id(path): path for state in peers if (path := self.path(state))}.values())

    def can_follow(self, state: SyncPeer) -> bool:
        """Return whether a peer's chain is worth downloading and the peer may have the next missing body."""
        path = self.path(state)
        if path is None:
            return False
        lowest = next(path.window(self._limits.window_blocks), None)
        return lowest is None or state.may_have(lowest)
