"""Checks the votes of the network's administrators, for `facechain doctor`.

It reports:

- a quorum that is not a majority, or that could not be reached if one key were lost
- a network with only one producer, a mining key without the role, and a witness too hasty for several producers
- peers whose final blocks conflict with this node's
- proposals that have waited too long
- the revocation of a stolen key, until it is final

It never recommends a proposal that may have been made with a stolen key.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from facechain.consensus.base.display import counted
from facechain.consensus.base.steps import Command, Plan, Step, StepKind
from facechain.node.base.role_advice import mining_role_advice
from facechain.node.repair_advice import command_in
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.network_presets import RECOMMENDED_VERSION
from facechain.node.settings.quorum_advice import (
    UPGRADE,
    approve_command,
    describe_not_final,
    quorum_concern,
    revoke_stolen_command,
)

from .doctor_findings import DoctorFinding, good, problem, warning

WAITING_BLOCKS: Final = 256
"""`facechain doctor` warns about a proposal that still lacks enough administrators' approvals after this many blocks."""

_IF_LOST: Final = Step(
    "if a key is lost, a quorum of the other administrators can grant the admin role to a new key",
    kind=StepKind.GRANTS_ROLE,
)


def examine_protocol(version: int, scheduled: tuple[int, int] | None) -> DoctorFinding:
    """Check that the recommended protocol version is in force, or `scheduled` as (version, height)."""
    found, newest = f"version {version}", version
    if scheduled is not None:
        found, newest = f"{found}, changing to version {scheduled[0]} at block {scheduled[1]}", scheduled[0]
    if newest >= RECOMMENDED_VERSION:
        return good("protocol", found)
    return warning(
        "protocol",
        f"{found}, so withdrawals made with a stolen key cannot be undone",
        Step(
            f"once all nodes and auditors support version {RECOMMENDED_VERSION}, the administrators should "
            "run ",
            UPGRADE,
        ),
    )


def examine_quorum(quorum: int, administrators: int, version: int) -> Iterator[DoctorFinding]:
    """Check that the quorum is a majority, and can still be reached if one key is lost.

    `version` is the protocol version in force.
    """
    if found := quorum_concern(quorum, administrators, version):
        yield warning("quorum", *found)


def examine_producers(administrators: int, producers: int) -> Iterator[DoctorFinding]:
    """Check that a network which several administrators run does not depend on one key for its blocks."""
    if administrators > 1 and producers == 1:
        yield warning(
            "producers",
            f"the network has {administrators} administrators but only one miner, so the chain will "
            "stop if that miner's key is lost",
            Step(
                "let a second organisation mine, and grant its key the producer role with ",
                Command("facechain role propose producer NEW_KEY --grant --key ADMIN --wait 1"),
                kind=StepKind.GRANTS_ROLE,
            ),
        )


def examine_mining(
    config: NodeConfig, key: bytes | None, producers: Collection[bytes]
) -> Iterator[DoctorFinding]:
    """Check that this node's settings fit the network's `producers`. `key` is its mining key, if it mines."""
    if key is not None and key not in producers:
        yield warning(
            "mining role",
            f"key {config.mining_key} does not have the producer role on this node's chain, so the node cannot mine",
            mining_role_advice(key),
        )


def examine_splits(
    peers: Iterable[Mapping[str, Any]], data_dir: Path | None = None
) -> Iterator[DoctorFinding]:
    """Report the peers in `GET /v1/peers` that follow another branch."""
    for peer in peers:
        if not (split := peer.get("split")):
            continue
        name, fork = f"peer {peer['address']} ({peer['node_key']})", split["fork_height"]
        branch = "another branch" if fork is None else f"a branch that forks off after block {fork}"
        height = "HEIGHT" if fork is None else str(fork)
        force = () if split["final_height"] is None else ("--force",)
        rollback = command_in(data_dir, "db", "rollback", "--to", height, "--refuse", *force)
        advice = Plan(
            "agree with the peer's operator on which chain is right",
            Step(Command("facechain doctor"), ", run on the peer, shows the height of the fork")
            if fork is None
            else None,
            Step("if this node has the wrong chain, stop it and run ", rollback),
            "if the peer has the wrong chain, its operator should do the same with the peer's data directory",
        )
        if split["final_height"] is None:
            yield warning("fork", f"{name} follows {branch}, too far back for this node to switch", advice)
            continue
        yield problem(
            "fork",
            f"{name} has conflicting final blocks: its block {split['final_height']} is final on {branch}, "
            "so neither node follows the other",
            advice,
        )


def examine_decisions(
    proposals: Mapping[str, Any], checkpoints: Mapping[str, Any], version: int = RECOMMENDED_VERSION
) -> Iterator[DoctorFinding]:
    """Check the quorum and the open role proposals.

    The arguments are a running node's answers to `GET /v1/proposals` and `GET /v1/checkpoints`, and its protocol version.
    """
    administrators, quorum = set(checkpoints["administrators"]), checkpoints["quorum"]
    yield from examine_quorum(quorum, len(administrators), version)
    if disputes := checkpoints.get("disputes"):
        yield warning("revocation", *describe_not_final(max(item["height"] for item in disputes)))

    def waiting(what: str, item: Mapping[str, Any], first: str) -> DoctorFinding:
        blocks, missing = checkpoints["height"] - item["height"], administrators - set(item["approvals"])
        found = (
            f"{what}: {len(administrators - missing)} of {quorum} approvals after {counted(blocks, 'block')}"
        )
        if blocks <= WAITING_BLOCKS:
            return good("proposal", found)
        keys = ", ".join(sorted(missing))
        ask = Step(f"{first}ask the administrators {keys} to run ", approve_command([item["id"]]))
        return warning("proposal", found, Plan(ask, _IF_LOST))

    still_open = _still_open(proposals["proposals"])
    yield from _examine_suspects(still_open)
    for item in still_open:
        if (
            item.get("disputed")
            or item.get("reported_stolen_in")
            or administrators.isdisjoint(item["approvals"])
        ):
            continue
        change = f"{item['action']} {item['role']} {item['key']}"
        what = change if item.get("quorum") is None else f"a quorum of {item['quorum']}"
        if item["action"] == "reinstate":
            what = "a reinstatement"
        proposer = item.get("proposer", item["approvals"][0])
        first = f"if the owner of key {proposer} confirms that they proposed this, "
        yield waiting(what, item, first)


def _examine_suspects(proposals: list[Mapping[str, Any]]) -> Iterator[DoctorFinding]:
    """Report the open proposals that may be a thief's. Nobody can close a proposal, so a settled theft is no warning."""
    if disputed := sum(bool(item.get("disputed")) for item in proposals):
        yield good(
            "theft", f"open proposals from keys that were revoked as stolen: {disputed}; never approve them"
        )
    reported = {
        item["proposer"] for item in proposals if item.get("reported_stolen_in") and not item["disputed"]
    }
    if reported:
        yield warning(
            "theft",
            f"there are open proposals from keys that were reported stolen: {', '.join(sorted(reported))}",
            Plan(
                "do not approve them",
                "ask the keys' owners which key was really stolen, because a thief can also report other "
                "keys as stolen",
                Step("revoke that key with ", revoke_stolen_command("STOLEN_KEY", "HEIGHT")),
            ),
        )


def _still_open(proposals: list[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the proposals that still wait for approval and are not obsolete.

    A proposal is obsolete if another one for the same key and role has taken effect since it was made. A
    reinstatement is obsolete if it would no longer undo anything.
    """
    settled: dict[tuple[str, str], int] = {}
    for item in proposals:
        question = item["role"], item["key"]
        if item["action"] != "reinstate":
            settled[question] = max(settled.get(question, 0), item["effective_height"] or 0)
    return [
        item
        for item in proposals
        if item["open"]
        and (
            item.get("targets_hash", True) or item["disputed"]
            if item["action"] == "reinstate"
            else settled[item["role"], item["key"]] < item["height"]
        )
    ]
