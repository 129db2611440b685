"""The rule about quorums, for `facechain doctor` and for every command that proposes or approves a change.

A sound quorum is a majority, so that two groups cannot both decide. It also leaves a key to spare, so that the
others can replace a lost one. A single administrator is exempt from that, because a single server has only one.

The module also has the commands that advice gives to administrators. Each puts its own key's name in place of `ADMIN`.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.consensus.upgrade import has_v2_rules

from .network_presets import RECOMMENDED_VERSION

ADD_ADMINISTRATOR: Final = Step(
    "add an administrator with ",
    Command("facechain role propose admin NEW_KEY --grant --yes --key ADMIN --wait 1"),
    kind=StepKind.GRANTS_ROLE,
)
UPGRADE: Final = Command(
    f"facechain network upgrade propose --version {RECOMMENDED_VERSION} --height HEIGHT --key ADMIN --wait 1"
)
_REVOKE: Final = Command("facechain role propose admin OLD_KEY --revoke --key ADMIN --wait 1")


class Concern(NamedTuple):
    """A warning for administrators, and what to do about it."""

    text: str
    advice: str = ""


def describe_not_final(height: int) -> Concern:
    """Return the warning for the revocation of a stolen key in a block that is not final."""
    return Concern(
        f"the revocation in block {height} is not final, so a longer branch could still undo it",
        Step("a quorum of administrators must each run ", vote_command(height)),
    )


def vote_command(height: int) -> Command:
    """Return the command with which an administrator votes to make the block at `height` final."""
    return Command(f"facechain checkpoint create {height} --key ADMIN --wait 1")


def approve_command(proposals: Iterable[str]) -> Command:
    """Return the command with which an administrator approves the proposals with these ids."""
    return Command(f"facechain role approve {' '.join(proposals)} --key ADMIN --wait 1")


def revoke_stolen_command(key: str, since: int | str) -> Command:
    """Return the command with which an administrator revokes all roles of a stolen key."""
    return Command(f"facechain role revoke-stolen {key} --suspect-since {since} --key ADMIN --wait 1")


def lacks_spare_key(quorum: int, administrators: int) -> bool:
    """Return whether a network of several administrators needs every one of them for a decision."""
    return quorum >= administrators > 1


def quorum_concern(quorum: int, administrators: int, version: int) -> Concern | None:
    """Return the warning for a quorum that is no majority or leaves no key to spare, and otherwise None.

    `version` is the protocol version in force.
    """
    majority, share = administrators // 2 + 1, f"{quorum} of {administrators}"
    if quorum < majority:
        return minority_concern(quorum, administrators, version)
    if not lacks_spare_key(quorum, administrators):
        return None
    can_lower = majority < administrators and has_v2_rules(version)
    return Concern(
        f"{share} leaves no key to spare, so losing one key would permanently prevent any further "
        "role grants and checkpoints",
        Step("lower the quorum with ", quorum_command(majority)) if can_lower else ADD_ADMINISTRATOR,
    )


def minority_concern(quorum: int, administrators: int, version: int) -> Concern:
    """Return the danger of a quorum that is no majority, and the steps that end with one."""
    return Concern(
        f"{quorum} of {administrators} is not a majority, so administrators who lose contact with each other can "
        "make conflicting blocks final",
        _minority_advice(quorum, administrators, version),
    )


def _minority_advice(quorum: int, administrators: int, version: int) -> Plan:
    """Return the steps to a majority with a key to spare.

    With exactly half, a key is often being replaced. Raising the quorum would then use up the spare key.
    """
    steps, condition = [], ""
    if 2 * quorum == administrators:
        share = f"{quorum} of {administrators - 1}"
        steps.append(
            Step(f"if a key is lost or being replaced, keep the quorum and return to {share} with ", _REVOKE)
        )
        condition = f"only if all {administrators} keys stay in use, "
    majority = administrators // 2 + 1
    if lacks_spare_key(majority, administrators):
        steps.append(Step(condition, ADD_ADMINISTRATOR))
        condition = "then "
    if not has_v2_rules(version):
        steps.append(Step(condition, "upgrade from protocol version 1 with ", UPGRADE))
        condition = "then "
    return Plan(*steps, Step(condition, "raise the quorum with ", quorum_command(majority)))


def quorum_command(quorum: int) -> Command:
    """Return the command with which an administrator proposes a new quorum."""
    return Command(f"facechain role quorum {quorum} --key ADMIN --wait 1")
