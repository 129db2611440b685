"""Finds out whether a node's proof files verify for an auditor who has only the genesis file.

A block can be final although they do not. The chain counts the votes of the present administrators, whereas
an auditor accepts only those of administrators whom an earlier checkpoint has introduced.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.trust.trust_store import fetch_links
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.consensus.audit.checkpoint_chain import MAX_LINKS, check_links
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.node.settings.quorum_advice import vote_command
from facechain.node.settings.snapshot_advice import has_other_administrators, old_checkpoints_advice

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.base.checkpoint_status import Checkpoints
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.params import Genesis

LINKS_WARNED: Final = MAX_LINKS // 2
"""Length of the checkpoint chain from which commands warn of its limit."""

_HEADER_FILE: Final = Step(
    "a file from ", Command("facechain headers sync"), ", which they pass to `verify --headers`"
)
LIMIT_ADVICE: Final = Step("once the limit is exceeded, auditors will need ", _HEADER_FILE)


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
        f"proof files need {checkpoints.links.count} checkpoints (the limit is {MAX_LINKS}), and each "
        "change of administrators can add another"
    )


async def has_checkpoint(client: NodeApi) -> bool:
    """Return whether any block is final. Until one is, no proof file depends on the administrators' keys."""
    try:
        return await client.checkpoint() is not None
    except NotFoundError:
        return False


async def check_proof_reach(
    client: NodeApi, checkpoints: Checkpoints, data_dir: Path | None = None
) -> ProofReach | None:
    """Download the checkpoint chain that the node puts into proof files, and verify it from the genesis.

    Return None if there is no checkpoint, or if the node's release cannot serve that chain by itself.
    `data_dir` is the node's data directory, if that is known. The advice then names it.
    """
    status = checkpoints.links
    if status is None or not checkpoints.final_height:
        return None
    try:
        links, _ = await fetch_links(client)
        check_links(genesis := await client.genesis(), links)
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
        text += ", because this node does not have the data for older blocks"
        advice = await _lacking_data_advice(client, checkpoints, genesis, data_dir)
    elif status.count == MAX_LINKS:
        text, advice = f"{text}: {limit}", LIMIT_ADVICE
    else:
        roles = (await client.roles()).entries
        advice = _votes_advice(checkpoints, {item.key for item in roles if item.suspect_since is not None})
    return ProofReach(height=height, text=text, advice=advice)


async def _lacking_data_advice(
    client: NodeApi, checkpoints: Checkpoints, genesis: Genesis, data_dir: Path | None
) -> Step:
    """Advise a node that cannot prove a checkpoint for which its chain has the votes.

    While the administrators are those of the genesis, a new checkpoint needs no older one.
    """
    is_changed = has_other_administrators(genesis, checkpoints.administrators, checkpoints.quorum)
    if is_changed and checkpoints.overdue is None:
        is_pruned = bool((await client.status()).content.get("pruned_below"))
        return old_checkpoints_advice(data_dir, is_pruned=is_pruned, is_running=True)
    command = Command("facechain checkpoint create --key ADMIN --wait 1")
    return Step("wait for the next checkpoint, or have a quorum of administrators run ", command)


def _votes_advice(checkpoints: Checkpoints, stolen: set[bytes]) -> Step:
    steps = []
    for item in () if checkpoints.links is None else checkpoints.links.missing:
        voters = item.administrators - stolen
        if len(voters) < item.needed:
            return Step(
                f"block {item.height} is missing the vote of a stolen key, which must not get its role "
                "back, so give auditors ",
                _HEADER_FILE,
            )
        in_office = voters & checkpoints.administrators
        is_enough = len(in_office) >= item.needed
        keys = ", ".join(sorted(key.hex() for key in (in_office if is_enough else voters)))
        regain = "" if is_enough else "regain the admin role and "
        kind = StepKind.PLAIN if is_enough else StepKind.GRANTS_ROLE
        steps.append(
            Step(f"{item.needed} of the keys {keys} must {regain}run ", vote_command(item.height), kind=kind)
        )
    return Plan(*steps) or Step("all administrators should vote for the next checkpoint")
