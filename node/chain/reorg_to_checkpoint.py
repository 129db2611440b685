"""Decides whether the node must switch branch to reach a checkpoint, a block that administrators voted final.

During a network partition, a quorum of administrators may vote for a block on the branch with less work. The
branch with more work could then never become final. A node therefore switches to the checkpoint regardless of
work. It refuses, and alerts the operator, if the switch would undo an earlier checkpoint or more than
`max_reorg` blocks.
"""

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.chain import BlockTree, HeaderNode
from facechain.node.sync.limits_and_peer_state import PendingCheckpoint

from .checkpoint_votes import BlockPlace


class CheckpointSwitch:
    """Decides whether the node must switch branch to reach the block that administrators declared final.

    The result is cached, because it is needed for every peer message.
    """

    def __init__(self, tree: BlockTree, max_reorg: int) -> None:
        """`max_reorg` is the deepest reorganisation that the operator allows, in blocks."""
        self._tree = tree
        self._max_reorg = max_reorg
        self._last: tuple[object, PendingCheckpoint | None] = (None, None)

    def find_pending(self, final: BlockPlace | None, lowest_fork: int) -> PendingCheckpoint | None:
        """Return the branch switch that would bring the node to a checkpoint, or None if none is needed.

        `final` is the height and hash of the checkpoint's block. The switch is marked as refused if its
        branch forks below the height `lowest_fork`, or deeper than the operator allows.
        """
        if final is None:
            return None
        height, block_hash = final
        node, tip = self._tree.get(block_hash), self._tree.tip
        if node is None:
            # An unknown block above the tip is probably on this chain, and will arrive through normal sync.
            if height > tip.height:
                return None
            return PendingCheckpoint(block_hash=block_hash, node=None, is_away=True, is_refused=False)
        if node.invalid or self._tree.is_active(node):
            return None
        key = (node, tip, lowest_fork)
        if self._last[0] != key:
            self._last = key, self._evaluate(node, lowest_fork)
        return self._last[1]

    def _evaluate(self, node: HeaderNode, lowest_fork: int) -> PendingCheckpoint:
        is_refused = False
        try:
            self._tree.check_reorg(node, checkpoint_height=lowest_fork, max_reorg=self._max_reorg)
        except RuleViolation:
            is_refused = True
        is_away = self._tree.fork_point(node) is not self._tree.tip
        return PendingCheckpoint(block_hash=node.hash, node=node, is_away=is_away, is_refused=is_refused)

    def refused(self, final: BlockPlace | None, lowest_fork: int) -> tuple[HeaderNode, ...]:
        """Return `(header,)` for the checkpoint block `final` if this node refuses to switch to it, otherwise `()`.

        The node refuses if the block's branch forks below the height `lowest_fork`, or if switching would
        undo more blocks than the operator allows.
        """
        pending = self.find_pending(final, lowest_fork)
        return () if pending is None or pending.node is None or not pending.is_refused else (pending.node,)

    def held(self, final: BlockPlace | None) -> int:
        """Return the height of the checkpoint block `final` if it is on the active chain, otherwise 0.

        `final` is the block's (height, hash), or None if there is no checkpoint.
        """
        node = None if final is None else self._tree.get(final[1])
        return 0 if node is None or not self._tree.is_active(node) else node.height


def best_tip_through(node: HeaderNode | None) -> HeaderNode | None:
    """Return the block with the most work among the block `node` and its descendants.

    A block counts only if its own body and those of all its ancestors have arrived, so that it could become
    the tip. Returns None if `node` itself does not count.
    """
    if node is None or not node.linked:
        return None
    ends, waiting = [node], [node]
    while waiting:
        linked = [child for child in waiting.pop().children() if child.linked]
        ends += linked
        waiting += linked
    return max(ends, key=lambda item: (item.chainwork, -item.arrival))
