"""Keeps a client from signing on the word of a node that has lost final blocks.

Such a node has forgotten the statements in those blocks, so it offers their sequence numbers again. A new statement
with such a number would keep the lost one from coming back, and the lost batch's link would stay dead. If a peer
brought the blocks back instead, the new statement would be dropped, and its key listed as signing twice.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.node.repair_advice import DOCTOR

from .node_requests import NodeBusy

if TYPE_CHECKING:
    from .responses import NodeStatus


class FinalBlocksLost(NodeBusy):
    """The node lacks blocks that were final. It takes no new statement until they are back or given up."""

    code = "final-blocks-lost"

    def __init__(self, height: int) -> None:
        super().__init__(f"nothing new was signed, because the node has lost final blocks up to {height}")
        self.advice = Plan(
            Step("run ", DOCTOR, " on the node, which says how to get the blocks back or give them up"),
            Step("then repeat your command", kind=StepKind.REPEATS),
        )


def check_final_blocks(status: NodeStatus) -> None:
    """Raise FinalBlocksLost if the node has lost final blocks. Call this before signing with a new sequence number.

    A node that is only catching up passes.
    """
    if lost := status.content.get("lost_final_blocks"):
        raise FinalBlocksLost(lost["height"])
