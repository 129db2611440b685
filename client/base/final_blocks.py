"""Keeps a client from signing on the word of a node that has lost final blocks.

Such a node has forgotten the statements in those blocks, so it offers their sequence numbers again. A new statement
with such a number would keep the lost one from coming back, and the lost batch's link would stay dead. If a peer
brought the blocks back instead, the new statement would be dropped, and its key listed as signing twice.
"""

from typing import TYPE_CHECKING, Final

from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.node.repair_advice import DOCTOR

from .node_requests import NodeBusy

if TYPE_CHECKING:
    from .responses import NodeStatus


RESUME_AFTER_REPAIR: Final = Command("facechain submit --resume")
_HIDE: Final = Step(
    "in an emergency, the node's operator can stop serving an image immediately with ",
    Command("facechain node picture hide IMAGE"),
)
_RESUME_FIRST: Final = Step(
    "after the repair, run ",
    RESUME_AFTER_REPAIR,
    " first, so that your lost batches keep their links",
    kind=StepKind.RESUMES,
)


class FinalBlocksLost(NodeBusy):
    """The node lacks blocks that were final. It takes no new statement until they are back or given up."""

    code = "final-blocks-lost"

    def __init__(self, height: int, *, is_removal: bool = False) -> None:
        super().__init__(
            f"nothing new was signed because the node has lost final blocks up to height {height}"
        )
        self.advice = Plan(
            _HIDE if is_removal else None,
            Step("run ", DOCTOR, " on the node to find out how to recover or abandon the blocks"),
            _RESUME_FIRST,
            Step("only then repeat your command", kind=StepKind.REPEATS),
        )


def check_final_blocks(status: NodeStatus, *, is_removal: bool = False) -> None:
    """Raise FinalBlocksLost if the node has lost final blocks. Call this before signing with a new sequence number.

    A node that is only catching up passes. `is_removal` adds advice for a withdrawal or erasure that cannot wait.
    """
    if lost := status.content.get("lost_final_blocks"):
        raise FinalBlocksLost(lost["height"], is_removal=is_removal)
