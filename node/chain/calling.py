"""Where the administrators' votes call a node that is on another chain.

A quorum can meet in the half of a parted network that has less work; the others would hold on to a chain that is never
to be final. So a node goes once to the block that a quorum vouched for, whatever the work. It does not leave a block for
which a quorum vouched before, nor go deeper than its operator allows: then it stays, and the operator is told.
"""

from __future__ import annotations

from ...consensus.base.errors import RuleViolation
from ...consensus.chain import BlockTree, HeaderNode
from ..protocol.sync_peer import Call
from .votes import BlockPlace


class Calling:
    """Answers for one tree, and remembers the last answer, since it is asked for at every message."""

    def __init__(self, tree: BlockTree, max_reorg: int) -> None:
        """`max_reorg`: the operator's limit."""
        self._tree = tree
        self._max_reorg = max_reorg
        self._last: tuple[object, Call | None] = (None, None)

    def look(self, final: BlockPlace | None, lowest_fork: int) -> Call | None:
        """Return the call to the `final` block, None when there is none; forks below `lowest_fork` are refused."""
        if final is None:
            return None
        height, block_hash = final
        node, tip = self._tree.get(block_hash), self._tree.tip
        if node is None:
            # Above the tip it is most likely on this chain, and comes by itself.
            is_away = height <= tip.height
            return Call(block_hash=block_hash, node=None, is_away=True, is_refused=False) if is_away else None
        if node.invalid or self._tree.is_active(node):
            return None
        key = (node, tip, lowest_fork)
        if self._last[0] != key:
            self._last = key, self._judge(node, lowest_fork)
        return self._last[1]

    def _judge(self, node: HeaderNode, lowest_fork: int) -> Call:
        is_refused = False
        try:
            self._tree.check_reorg(node, checkpoint_height=lowest_fork, max_reorg=self._max_reorg)
        except RuleViolation:
            is_refused = True
        is_away = self._tree.fork_point(node) is not self._tree.tip
        return Call(block_hash=node.hash, node=node, is_away=is_away, is_refused=is_refused)

    def refused(self, final: BlockPlace | None, lowest_fork: int) -> tuple[HeaderNode, ...]:
        """Return the final block if this node does not go there."""
        call = self.look(final, lowest_fork)
        return () if call is None or call.node is None or not call.is_refused else (call.node,)

    def held(self, final: BlockPlace | None) -> int:
        """Return the height of the final block while it is on the active chain, else 0."""
        node = None if final is None else self._tree.get(final[1])
        return 0 if node is None or not self._tree.is_active(node) else node.height


def best_end(node: HeaderNode | None) -> HeaderNode | None:
    """Return the end of the best whole chain through a block; None while its own is not here as a whole."""
    if node is None or not node.linked:
        return None
    ends, waiting = [node], [node]
    while waiting:
        linked = [child for child in waiting.pop().children() if child.linked]
        ends += linked
        waiting += linked
    return max(ends, key=lambda item: (item.chainwork, -item.arrival))
