"""Finds out whether a node's proof files verify for an auditor who has only the genesis file.

A block can be final although they do not. The chain counts the votes of the present administrators, whereas
an auditor accepts only those of administrators whom an earlier checkpoint has introduced.

This module also says how to replace an administrator's key when a rotation would leave too few keys that auditors
know. They accept a new administrator only through a checkpoint that a quorum of the previous ones has signed. A
rotation retires the old key before it can sign that checkpoint, so the old key has to stay in office until it has
voted.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.trust.trust_store import fetch_links
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.consensus.audit.checkpoint_chain import MAX_LINKS, check_links
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.steps import Command, Plan, Step, StepKind, joined
from facechain.consensus.enums_and_permissions import Role
from facechain.node.settings.quorum_advice import vote_command
from facechain.node.settings.snapshot_advice import has_other_administrators, old_checkpoints_advice
from facechain.system.command_lines import join_words

if TYPE_CHECKING:
    from collections.abc import Sequence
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
_APPROVE: Final = Command("facechain role approve PROPOSAL_ID --key ADMIN --wait 1")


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


@dataclass(frozen=True, slots=True, kw_only=True)
class RotationNames:
    """How the user named the two keys of a rotation, so that advice can print commands that run as they are."""

    old: str = "OLD_KEY"
    new: str = "NEW_KEY"
    options: tuple[str, ...] = ()
    """The words that lead a command to the same node and data directory."""
    signing_options: tuple[str, ...] = ()
    """The further words that a command needs to sign with the old key."""

    def command(self, *words: str) -> Command:
        """Return a command that reaches the same node and data directory."""
        return Command(join_words(["facechain", *words, *self.options]))

    def proposal(self, role: str, key: str, *words: str, wait: str = "1") -> Command:
        """Return the command with which the old key proposes a change of one role of `key`."""
        signing = ("--key", self.old, "--wait", wait, *self.signing_options)
        return self.command("role", "propose", role, key, *words, *signing)


async def replacement_advice(
    client: NodeApi, checkpoints: Checkpoints, key: bytes, roles: Sequence[str], names: RotationNames
) -> Plan:
    """Return what to do instead of rotating the administrator's `key` now. `roles` are all roles that it holds."""
    get_votes = None
    if checkpoints.links is not None and checkpoints.links.missing:
        get_votes = Step(
            "first get the votes that ", names.command("checkpoint", "show"), " lists as missing"
        )
        if len(checkpoints.administrators) > checkpoints.quorum:  # with those votes, the rotation is harmless
            return Plan(Step(get_votes, ", or add --force"))
    others = [role for role in roles if role != Role.ADMIN.label]
    view_key = await client.encryption_key(key) if Role.VIEWER.label in roles else None
    extras = {} if view_key is None else {Role.VIEWER.label: ("--encryption-key", view_key.hex())}
    is_alone = checkpoints.quorum == 1
    # The admin role comes last, so that one checkpoint covers all grants, and the old key can sign all revocations.
    grants = [names.proposal(role, names.new, "--grant", *extras.get(role, ())) for role in others]
    grants.append(
        names.proposal(Role.ADMIN.label, names.new, "--grant", "--yes", wait="final" if is_alone else "1")
    )
    revocations = [names.proposal(role, names.old, "--revoke") for role in (*others, Role.ADMIN.label)]
    approval = "" if is_alone else Step(", and have a quorum approve each proposal with ", _APPROVE)
    has_own_witness = bool((await client.status()).content.get("witness"))
    return Plan(
        get_votes,
        Step(
            "grant the new key the old key's roles with ",
            joined(" and ", *grants),
            approval,
            kind=StepKind.GRANTS_ROLE,
        ),
        Step(
            "keep the old key's witness running until ",
            names.command("checkpoint", "show"),
            " reports a block at least as high as the last grant",
        ),
        _switch_witness(names, is_in_node=has_own_witness),
        _switch_miner(names) if Role.PRODUCER.label in roles else None,
        Step("only then revoke the old key with ", joined(" and ", *revocations), approval),
    )


def _switch_witness(names: RotationNames, *, is_in_node: bool) -> Step:
    if is_in_node:
        return Step(
            f'switch the witness to the new key: set witness_key = "{names.new}" in config.toml, and '
            "restart the node. If the node runs as a service, its witness key and mining key must have the "
            "same passphrase"
        )
    start = names.command("checkpoint", "witness", "--key", names.new)
    return Step("switch the witness to the new key: stop it, and start ", start)


def _switch_miner(names: RotationNames) -> Step:
    return Step(
        f'if a node mines with the old key, set mining_key = "{names.new}" on that node and restart it'
    )
