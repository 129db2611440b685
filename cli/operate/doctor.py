"""`facechain doctor` finds problems with a node's installation, files, settings and connections, and suggests how to fix them."""

import os
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.common.options import examples, json_option, node_settings_options
from facechain.cli.common.output import columns, emit
from facechain.cli.errors import CommandError, ExitCode
from facechain.client.base.node_url import API_VARIABLE
from facechain.consensus.base.exit_codes import ReportedError, advice_of
from facechain.consensus.base.steps import Step, step_lines

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.client.base.low_level_client import NodeApi
    from facechain.node.maintenance.doctor_findings import DoctorFinding
    from facechain.node.settings.config import NodeConfig
    from facechain.system.data_dir import DataDir

_LOOPBACK_FOR_WILDCARD: Final = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}  # noqa: S104 - a node may listen on all addresses
"""Maps a wildcard listening address to the loopback address at which the node can be reached."""


@click.command(epilog=examples("facechain doctor", "facechain doctor --data-dir /srv/facechain --json"))
@node_settings_options
@json_option
def doctor(*, data_dir: Path | None, config: Path | None, as_json: bool) -> int:
    """Find problems with a node or your installation.

    The command explains how to fix each problem it finds. In a node's data directory, it reads the same
    settings as `node start`, and queries the node's API if the node is running. In a client's or a witness's
    directory, it checks the installation and your own files, and queries the node that your other commands
    use. It changes nothing, and exits with code 2 if there is a problem.
    """
    from facechain.node.maintenance.doctor_checks import examine_known_images
    from facechain.node.maintenance.doctor_findings import CheckSeverity
    from facechain.node.maintenance.doctor_installation import expects_node
    from facechain.node.settings.config import load_config
    from facechain.node.settings.run_as_data_dir_owner import acting_for_owner

    settings = load_config(overrides={"data_dir": data_dir}, environment=os.environ, config_file=config)
    with acting_for_owner(settings.data_dir):
        if expects_node(settings, is_named=data_dir is not None or config is not None):
            findings = _examine(settings)
        else:
            findings = _examine_client(settings)
        findings += examine_known_images(settings.data_dir)
    rows = [(item.name, item.state, item.found) for item in findings]
    lines = columns(("CHECK", "RESULT", "FOUND"), rows)
    lines += [line for item in findings for line in _advice_lines(item)]
    emit([item.to_json() for item in findings], as_json=as_json, lines=lines)
    return ExitCode.FAILED if any(item.state is CheckSeverity.PROBLEM for item in findings) else ExitCode.OK


def _advice_lines(finding: DoctorFinding) -> list[str]:
    steps = step_lines(finding.advice)
    if len(steps) <= 1:
        return [f"{finding.name}: {step}" for step in steps]
    return [f"{finding.name}:", *(f"  {step}" for step in steps)]


def _examine_client(settings: NodeConfig) -> list[DoctorFinding]:
    """Check a client's or a witness's data directory, and ask the node that its other commands ask."""
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.base.default_node import default_address
    from facechain.node.maintenance.doctor_checks import examine_user_files
    from facechain.node.maintenance.doctor_findings import good, warning
    from facechain.node.maintenance.doctor_installation import examine_installation, uses_node

    layout = settings.layout
    findings = [*examine_installation(), *examine_user_files(settings), *_examine_batch_folders(layout)]
    if not uses_node(layout) and not os.environ.get(API_VARIABLE):
        return [*findings, good("node", f"none in {layout.root}; you can fetch and verify without one")]
    try:
        findings += ask_node(default_address(layout), layout, partial(_examine_used_node, layout))
    except CommandError as error:
        if not uses_node(layout):
            return [
                *findings,
                good("node", f"{error.without_advice()}, but you can fetch and verify without a node"),
            ]
        advice = advice_of(error) or f"check the node, and its address in {API_VARIABLE}"
        findings.append(warning("node", error.without_advice(), advice))
    return findings


async def _examine_used_node(layout: DataDir, client: NodeApi) -> list[DoctorFinding]:
    """Check what a client or a witness needs from its node. The node's other problems are for its operator."""
    from facechain.client.submitting.outbox.statement_signing import check_network
    from facechain.consensus.base.errors import ConsensusError
    from facechain.node.maintenance.doctor_findings import good, warning
    from facechain.node.maintenance.doctor_installation import uses_node
    from facechain.node.maintenance.doctor_status_checks import examine_growth
    from facechain.node.repair_advice import DOCTOR
    from facechain.node.settings.genesis_file import read_genesis

    network_id = None
    # A client needs no genesis, and a damaged one has a finding of its own.
    with suppress(OSError, ConsensusError):
        network_id = read_genesis(layout.genesis_file).network_id
    status = await check_network(client, network_id)
    findings = [good("node", f"{client.api} is responding, at height {status.height}")]
    on_node = Step("have the node's operator run ", DOCTOR, " in its data directory")
    if stopped := [warning(item.name, item.found, on_node) for item in examine_growth(status.content)]:
        return findings + stopped
    if uses_node(layout):
        findings += await _examine_outbox(client, layout)
        findings += await _examine_finality(client, layout)
    return findings


def _examine(settings: NodeConfig) -> list[DoctorFinding]:
    from facechain.node.maintenance.doctor_checks import (
        examine_files,
        examine_onnx_runtime,
        examine_opencv,
        examine_owner,
        examine_start,
    )
    from facechain.node.maintenance.doctor_findings import CheckSeverity
    from facechain.node.maintenance.doctor_image_checks import examine_image_files
    from facechain.node.maintenance.doctor_start_checks import examine_reading, examine_store
    from facechain.node.maintenance.find_and_stop_node import process_using_store

    from .node import check_can_start

    try:
        findings = [*examine_opencv(), *examine_onnx_runtime(), *examine_files(settings)]
        damaged = _examine_secrets(settings)
        findings = [item for item in findings if all(item.name != other.name for other in damaged)] + damaged
        findings += examine_image_files(settings.layout)
        findings += _examine_batch_folders(settings.layout)
        user = process_using_store(settings.layout.store)
    except PermissionError:
        if findings := list(examine_owner(settings)):
            return findings
        raise
    if user is None:
        if all(item.state is not CheckSeverity.PROBLEM for item in findings):  # or a key is reported twice
            findings += examine_reading("settings", partial(check_can_start, settings))
        store = list(examine_store(settings))
        findings += store
        if any(item.state is CheckSeverity.PROBLEM for item in store):  # LMDB can crash on a damaged page
            return findings
        findings += examine_start(settings, now_ms=time.time_ns() // 1_000_000)
        return [*findings, *_examine_stored_votes(settings.layout, settings)]
    return [*findings, *_examine_running_node(settings, user)]


def _examine_secrets(settings: NodeConfig) -> list[DoctorFinding]:
    from facechain.cli.common.key_files_and_passphrases import PASSPHRASE
    from facechain.node.api.auth.token_file import load_or_create_token
    from facechain.node.maintenance.doctor_start_checks import examine_reading, examine_secrets

    if settings.layout.open_secrets():  # that has a finding of its own
        return []
    findings = list(examine_secrets(settings, os.fsencode(os.environ.get(PASSPHRASE, ""))))
    for path in filter(Path.exists, (settings.token_file, settings.admin_token_file)):
        findings += examine_reading("token", partial(load_or_create_token, path))
    return findings


def _examine_stored_votes(layout: DataDir, settings: NodeConfig | None = None) -> list[DoctorFinding]:
    """Compare the recorded votes and decisions with the chain of a stopped node, and check its quorum and producers."""
    from facechain.client.administering.lost_decisions import describe_unstored_decisions
    from facechain.consensus.base.errors import ConsensusError
    from facechain.node.maintenance.doctor_findings import warning
    from facechain.node.maintenance.doctor_quorum_checks import examine_quorum
    from facechain.node.maintenance.errors import MaintenanceRefused
    from facechain.node.maintenance.lost_blocks import reading_store
    from facechain.node.maintenance.stored_chain import chain_in
    from facechain.node.store.errors import StoreError

    from .recovery import stored_refusals

    with (
        suppress(MaintenanceRefused, ConsensusError, StoreError, OSError),
        reading_store(layout.store) as reader,
    ):
        chain = chain_in(reader)
        votes = [warning("votes", item.found, item.advice) for item in stored_refusals(layout, reader)]
        votes += examine_quorum(chain.quorum, len(chain.administrators), chain.version)
        for number, lost in enumerate(describe_unstored_decisions(layout, chain), start=1):
            votes.append(warning(f"lost decision {number}", *lost))
        if settings is not None:
            votes += _examine_producers(settings, len(chain.administrators), chain.producers)
        return votes
    return []


def _examine_running_node(settings: NodeConfig, user: str) -> Iterator[DoctorFinding]:
    """Query the running node's API, and yield the result of each health check.

    `user` describes the process that has the store open.
    """
    from facechain.client.base.api_tokens import ask_node
    from facechain.node.maintenance.doctor_checks import examine_peers, examine_uploads
    from facechain.node.maintenance.doctor_findings import good, problem
    from facechain.node.maintenance.doctor_peer_checks import examine_turned_away
    from facechain.node.maintenance.doctor_quorum_checks import examine_decisions, examine_splits
    from facechain.node.maintenance.doctor_status_checks import examine_status
    from facechain.node.maintenance.find_and_stop_node import api_address
    from facechain.node.mining.single_server import is_single_server

    from .node_status_and_stop import operator_list

    async def ask(client: NodeApi) -> list[dict[str, Any]]:
        await client.check_version()
        others = [await operator_list(client, name) for name in ("peers", "bans")]
        others += [await client.get("/v1/proposals"), await client.get("/v1/checkpoints")]
        return [dict((await client.status()).content), *others]

    host, _, port = (api_address(settings.layout) or str(settings.api)).rpartition(":")
    api = f"http://{_LOOPBACK_FOR_WILDCARD.get(host, host)}:{port}"
    try:
        status, peers, bans, proposals, checkpoints = ask_node(api, settings.layout, ask)
    except CommandError as error:
        yield problem("node", f"{user} is using the store, but {error.without_advice()}", "see node.log")
        return
    yield good("node", f"{user} is running, at height {status['height']}, and responds at {api}")
    yield from _examine_problems(settings, status)
    connected, named = peers.get("peers", []), peers.get("named", [])
    yield from examine_turned_away(settings, peers.get("turned_away", []))
    yield from examine_splits(connected, settings.data_dir)
    for finding in examine_status(status, settings.data_dir):
        yield _with_backup(finding, settings.layout) if finding.name == "final blocks" else finding
    yield from ask_node(api, settings.layout, lambda client: _examine_outbox(client, settings.layout))
    if status.get("uploads"):
        yield from examine_uploads(status["uploads"])
    yield from ask_node(api, settings.layout, lambda client: _examine_finality(client, settings.layout))
    yield from examine_decisions(proposals, checkpoints, status["block_version"])
    yield from ask_node(
        api, settings.layout, partial(_examine_proofs_and_protocol, data_dir=settings.data_dir)
    )
    yield from ask_node(api, settings.layout, partial(_examine_roles, settings))
    is_single = is_single_server(status, has_named_peers=any(not peer.get("itself") for peer in named))
    yield from examine_peers(
        status["peers"],
        named,
        bans.get("bans", []),
        is_single_server=is_single,
        mines_alone=bool(status.get("mined_recent_blocks")),
        data_dir=settings.data_dir,
    )


def _examine_problems(settings: NodeConfig, status: dict[str, Any]) -> Iterator[DoctorFinding]:
    """Yield the problems that a running node reports. The plan for its own blocks from the future comes from its store."""
    from facechain.node.maintenance.doctor_findings import CheckSeverity, problem
    from facechain.node.maintenance.future_blocks import examine_clock

    from .node_status_and_stop import status_problems

    if (status.get("clock") or {}).get("state", "ok") != "ok":
        clock = examine_clock(settings, time.time_ns() // 1_000_000)
        if clock.state is CheckSeverity.PROBLEM:
            yield clock
            status = status | {"clock": None}
    for description, remedy in status_problems(status):
        yield problem("node", description, remedy)


def _with_backup(finding: DoctorFinding, layout: DataDir) -> DoctorFinding:
    """Return a running node's finding on lost final blocks with the plan from its store, which can name a backup."""
    from facechain.node.maintenance.backups.loss_plan import describe_loss
    from facechain.node.maintenance.lost_blocks import UNREADABLE, reading_store

    with suppress(*UNREADABLE), reading_store(layout.store) as reader:
        if loss := describe_loss(layout, reader):
            return replace(finding, advice=loss.advice)
    return finding


async def _examine_roles(settings: NodeConfig, client: NodeApi) -> list[DoctorFinding]:
    roles = await client.get("/v1/roles")
    if roles.get("truncated"):
        return []
    held = [entry for entry in roles["entries"] if entry["held"]]
    producers = frozenset(bytes.fromhex(entry["key"]) for entry in held if entry["role"] == "producer")
    return _examine_producers(settings, sum(entry["role"] == "admin" for entry in held), producers)


def _examine_producers(
    settings: NodeConfig, administrators: int, producers: frozenset[bytes]
) -> list[DoctorFinding]:
    from facechain.cli.common.key_files_and_passphrases import ledger_key_info
    from facechain.node.maintenance.doctor_quorum_checks import examine_mining, examine_producers

    key = None
    if settings.mine and settings.mining_key is not None:
        with suppress(ReportedError, OSError):  # a damaged key has a finding of its own
            key = ledger_key_info(settings.layout, settings.mining_key).public
    return [*examine_producers(administrators, len(producers)), *examine_mining(settings, key, producers)]


def _examine_batch_folders(layout: DataDir) -> list[DoctorFinding]:
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.upkeep.folder_draft import describe_damaged_folders
    from facechain.node.maintenance.doctor_findings import warning

    damaged = describe_damaged_folders(Outbox.of(layout))
    findings = [] if damaged is None else [warning("batch folders", *damaged)]
    with suppress(OSError):  # permissions have a check of their own
        for number, error in enumerate(Outbox.of(layout).damaged().values(), start=1):
            findings.append(warning(f"outbox entry {number}", error.without_advice(), advice_of(error) or ""))
    return findings


async def _examine_outbox(client: NodeApi, layout: DataDir) -> list[DoctorFinding]:
    from facechain.client.administering.lost_decisions import find_lost_decisions
    from facechain.client.marking.manage_queued_images import describe_lost_images
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.upkeep.lost_batches import describe_lost
    from facechain.node.maintenance.doctor_findings import warning
    from facechain.node.repair_advice import command_in

    try:
        lost = await describe_lost(client, Outbox.of(layout))
        marked = await describe_lost_images(client, layout.root)
        decisions = await find_lost_decisions(client, layout)
    except (CommandError, OSError) as error:
        return [
            warning(
                "outbox",
                f"cannot compare the outbox with the chain: {error}",
                Step("run ", command_in(layout.root, "outbox", "list")),
            )
        ]
    findings = [] if lost is None else [warning("lost batches", *lost)]
    findings += [] if marked is None else [warning("lost images", *marked)]
    return findings + [
        warning(f"lost decision {number}", *item.describe()) for number, item in enumerate(decisions, start=1)
    ]


async def _examine_finality(client: NodeApi, layout: DataDir) -> list[DoctorFinding]:
    """Check that no registration is overdue, and that no witness of this data directory refuses to vote."""
    from facechain.client.witnessing.lost_votes import find_refusals
    from facechain.client.witnessing.overdue import FIRST_VOTE_ADVICE, explain_overdue
    from facechain.node.maintenance.doctor_checks import describe_checkpoint
    from facechain.node.maintenance.doctor_findings import good, warning

    status, checkpoints = await client.status(), await client.checkpoints()
    if status.content.get("lost_final_blocks") or status.content.get("mining_waits"):
        return []  # no witness votes meanwhile, and that wait has a finding of its own
    if checkpoints.overdue is not None:
        return [
            warning("checkpoint", *await explain_overdue(client, layout, checkpoints, checkpoints.overdue))
        ]
    refusals = [] if status.syncing else await find_refusals(client, layout, status.network_id)
    final = checkpoints.final_height
    found = describe_checkpoint(checkpoints.height, final) if final else "none yet"
    finding = good("checkpoint", f"{found}; no registration is overdue")
    has_witness = checkpoints.blocks or refusals or status.content.get("witness")
    if checkpoints.registrations and not has_witness:
        finding = replace(finding, advice=FIRST_VOTE_ADVICE)
    return [finding, *(warning("votes", *refusal) for refusal in refusals)]


async def _examine_proofs_and_protocol(client: NodeApi, data_dir: Path | None = None) -> list[DoctorFinding]:
    from facechain.client.administering.proof_reach import check_proof_reach
    from facechain.node.maintenance.doctor_findings import good, warning
    from facechain.node.maintenance.doctor_quorum_checks import examine_protocol

    upgrades, reach = (
        await client.upgrades(),
        await check_proof_reach(client, await client.checkpoints(), data_dir),
    )
    protocol = examine_protocol(upgrades.block_version, upgrades.scheduled)
    if reach is None:
        return [protocol]
    return [
        warning("proofs", reach.text, reach.advice) if reach.advice else good("proofs", reach.text),
        protocol,
    ]
