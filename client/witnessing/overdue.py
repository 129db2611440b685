"""Finds out why a registration that the node reports as overdue is not final, for `doctor` and `--wait final`."""

from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.steps import Command, Step
from facechain.node.repair_advice import ADD_PEER

from .lost_votes import find_refusals
from .witness import may_be_cut_off

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.client.base.checkpoint_status import Checkpoints, Overdue
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import NodeStatus
    from facechain.system.data_dir import DataDir

_START_WITNESS: Final = Command("facechain checkpoint witness --key NAME")
FIRST_VOTE_ADVICE: Final = Step(
    "proof files verify on other machines once the administrators have voted; if no witness is running yet, start ",
    _START_WITNESS,
)
_CHECK_WITNESS: Final = Step(
    "if a witness is running, its output says why it is waiting; if none is running, start ", _START_WITNESS
)


async def explain_overdue(
    client: NodeApi, data_dir: DataDir, checkpoints: Checkpoints, overdue: Overdue
) -> tuple[str, str]:
    """Return a clause that says what is overdue and why, and the advice.

    The votes in `data_dir` show whether a witness on this machine refuses.
    """
    status = await client.status()
    refusals = await find_refusals(client, data_dir, status.network_id)
    cause, advice = (
        _stopped_chain(status.content)
        or next(iter(refusals), None)
        or _waiting_witness(status, checkpoints)
        or _missing_votes(checkpoints, overdue.height)
    )
    waited = f"the registration in block {overdue.height} is still not final at height {checkpoints.height}"
    return f"{waited}, because {cause}", advice


def _stopped_chain(status: Mapping[str, Any]) -> tuple[str, str] | None:
    if stopped := status.get("stale_tip") or status.get("mining_waits"):
        return f"the chain is not growing: {stopped['reason']}", stopped["cure"]
    return None


def _waiting_witness(status: NodeStatus, checkpoints: Checkpoints) -> tuple[str, str] | None:
    """Return why the witnesses beside this node do not vote, if the node's status shows that."""
    witness = status.content.get("witness") or {}
    if witness.get("state") == "refused":
        return "the node's witness refuses to vote", witness["text"]
    if checkpoints.quorum > 1 and may_be_cut_off(status):
        return (
            "the node has no peers and has not mined the recent blocks, so witnesses that use it do not vote",
            Step("add a peer with ", ADD_PEER),
        )
    if checkpoints.quorum > 1 and status.content.get("recent_peers") and not status.content.get("peers"):
        return (
            "the node has lost its peers, so it cannot receive votes from other machines",
            Step(
                "check that the other nodes are running and can reach this one; ",
                ADD_PEER,
                " connects to them",
            ),
        )
    if witness and checkpoints.quorum == 1:
        return "the node's witness has not voted", f"it reports: {witness['text']}"
    return None


def _missing_votes(checkpoints: Checkpoints, height: int) -> tuple[str, str]:
    """Say who has not voted for the block at `height` or a later one."""
    voters = {key for at in checkpoints.blocks if at >= height for key in checkpoints.approvals(at)}
    if not voters:
        return "no witness is voting", _CHECK_WITNESS
    if len(voters) >= checkpoints.quorum:
        return (
            "the witnesses are voting for different blocks",
            Step(
                "run them all with the same --every and --depth; ",
                Command("facechain checkpoint show"),
                " lists their votes",
            ),
        )
    missing = ", ".join(sorted(key.hex() for key in checkpoints.administrators - voters))
    return (
        (
            f"too few witnesses are voting: {len(voters)} of the {checkpoints.quorum} required, with no vote "
            f"from {missing}"
        ),
        Step("ask those administrators to check their witnesses: ", _CHECK_WITNESS),
    )
