"""Says how to replace an administrator's key when a rotation would leave too few keys that auditors know.

Auditors accept a new administrator only through a checkpoint that a quorum of the previous ones has signed. A rotation
retires the old key before it can sign that checkpoint, so the old key has to stay in office until it has voted.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.steps import Command, Plan, Step, StepKind, joined
from facechain.consensus.enums_and_permissions import Role
from facechain.system.command_lines import join_words

if TYPE_CHECKING:
    from collections.abc import Sequence

    from facechain.client.base.checkpoint_status import Checkpoints
    from facechain.client.base.low_level_client import NodeApi

_APPROVE: Final = Command("facechain role approve PROPOSAL_ID --key ADMIN --wait 1")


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
