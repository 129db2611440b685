"""Finds out whether a node's proof files verify for an auditor who has only the genesis file.

A block can be final although they do not. The chain counts the votes of the present administrators, whereas
an auditor accepts only those of administrators whom an earlier checkpoint has introduced.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.checkpoint_chain import MAX_LINKS, check_links
from facechain.consensus.base.errors import ConsensusError
from facechain.node.client.auditing.trust.trust_store import fetch_links
from facechain.node.client.base.errors import ClientError, NotFoundError

if TYPE_CHECKING:
    from facechain.node.client.base.checkpoint_status import Checkpoints
    from facechain.node.client.base.low_level_client import NodeApi

LINKS_WARNED: Final = MAX_LINKS // 2
"""Length of the checkpoint chain from which commands warn of its limit."""

LIMIT_ADVICE: Final = "beyond the limit, auditors need a file from `facechain headers sync`, which they pass to `verify --headers`"


@dataclass(frozen=True, slots=True, kw_only=True)
class ProofReach:
    """How far a node's proof files verify on other machines."""

    height: int | None
    """The newest block that such proofs cover; 0 if there is none, and None if the node could not be checked."""
    text: str
    advice: str = ""
    """What to do. Empty if all is well."""


def limit_warning(checkpoints: Checkpoints) -> str:
    """Return a sentence if the checkpoint chain is nearing the length that a proof file can hold, otherwise ""."""
    if checkpoints.links is None or checkpoints.links.count < LINKS_WARNED:
        return ""
    return (
        f"proof files need {checkpoints.links.count} of at most {MAX_LINKS} checkpoints, and each change of "
        "administrators can add one"
    )


async def has_checkpoint(client: NodeApi) -> bool:
    """Return whether any block is final. Until one is, no proof file depends on the administrators' keys."""
    try:
        return await client.checkpoint() is not None
    except NotFoundError:
        return False


async def check_proof_reach(client: NodeApi, checkpoints: Checkpoints) -> ProofReach | None:
    """Download the checkpoint chain that the node puts into proof files, and verify it from the genesis.

    Return None if there is no checkpoint, or if the node's release cannot serve that chain by itself.
    """
    status = checkpoints.links
    if status is None or not checkpoints.final_height:
        return None
    try:
        links, _ = await fetch_links(client)
        check_links(await client.genesis(), links)
    except (ClientError, ConsensusError) as error:
        return ProofReach(
            height=None, text=f"could not be checked: {error.message}", advice="try again in a minute"
        )
    height, limit = links[-1].sealed.height if links else 0, limit_warning(checkpoints)
    if height >= checkpoints.final_height:
        text = f"verify on other machines up to block {height}"
        return ProofReach(
            height=height,
            text=f"{text}, but {limit}" if limit else text,
            advice=LIMIT_ADVICE if limit else "",
        )
    text = f"do not verify on other machines for images above block {height}"
    if height < status.height:
        advice = "this node cannot rebuild the checkpoints' old states; sign a new checkpoint, or use an archive node"
    elif status.count == MAX_LINKS:
        advice = f"{limit}; {LIMIT_ADVICE}"
    else:
        roles = (await client.roles()).entries
        advice = _votes_advice(checkpoints, {item.key for item in roles if item.suspect_since is not None})
    return ProofReach(height=height, text=text, advice=advice)


def _votes_advice(checkpoints: Checkpoints, stolen: set[bytes]) -> str:
    steps = []
    for item in () if checkpoints.links is None else checkpoints.links.missing:
        voters = item.administrators - stolen
        if len(voters) < item.needed:
            return (
                f"block {item.height} lacks the vote of a stolen key, which must not get its role again; give "
                "auditors a file from `facechain headers sync`, which they pass to `verify --headers`"
            )
        in_office = voters & checkpoints.administrators
        is_enough = len(in_office) >= item.needed
        keys = ", ".join(sorted(key.hex()[:16] for key in (in_office if is_enough else voters)))
        regain = "" if is_enough else "hold the role admin again and "
        steps.append(
            f"{item.needed} of the keys {keys} must {regain}run: facechain checkpoint create {item.height}"
        )
    return "; ".join(steps) or "all administrators should vote for the next checkpoint"
