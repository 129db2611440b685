"""`facechain node status` shows the state of a running node, and `facechain node stop` shuts it down."""

from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.options import api_option, data_dir_option, examples, is_default, json_option
from facechain.cli.common.output import emit, facts, say
from facechain.cli.errors import CheckFailedError, CommandError, ExitCode, NotFoundError
from facechain.cli.output_formatting.blocks import STATUS_COLUMNS, block_table
from facechain.cli.terminal_text import next_lines
from facechain.client.base.errors import UnreachableError
from facechain.client.base.node_url import without_credentials
from facechain.consensus.base.display import counted

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.system.data_dir import DataDir

STOP_SECONDS = 60.0


@click.command(
    epilog=examples("facechain node status", "facechain node status --api http://192.0.2.1:7441 --json")
)
@click.option("--verbose", "-v", is_flag=True, help="Also list the newest blocks.")
@api_option
@data_dir_option
@json_option
def status(*, api: str, data_dir: DataDir, as_json: bool, verbose: bool = False) -> int:
    """Show the state of a running node.

    If something is wrong with the node, the command explains what to do and exits with code 2. A stale chain
    tip, a mining key without the producer role and missing files only produce warnings.
    """
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.base.newest_blocks import NEWEST_BLOCKS, newest_blocks
    from facechain.node.maintenance.doctor_bucket_checks import examine_bucket
    from facechain.node.maintenance.doctor_peer_checks import examine_named_peers
    from facechain.node.maintenance.doctor_status_checks import examine_miner, examine_status
    from facechain.node.settings.last_start import is_own_api

    if is_default("api"):
        check_running(data_dir)
    content = dict(ask_node(api, data_dir, lambda client: client.status()).content)
    if verbose:
        content["newest_blocks"] = ask_node(
            api, data_dir, lambda client: newest_blocks(client, NEWEST_BLOCKS)
        )
    problems = status_problems(content)
    problems_json = [{"found": problem, "cure": remedy} for problem, remedy in problems]
    own_directory = data_dir.root if is_own_api(data_dir, api) else None
    findings = [*examine_miner(content), *examine_status(content, own_directory)]
    findings += examine_bucket(content.get("uploads") or {})
    if (
        not content["peers"]
        or content.get("stale_tip")
        or content.get("mining_waits")
        or content.get("reported_height")
    ):
        peers = ask_node(api, data_dir, lambda client: operator_list(client, "peers"))
        findings += examine_named_peers(peers.get("named", []))
    warnings = [item for item in findings if item.advice]
    lines = [
        *facts([("node", without_credentials(api)), *_status_rows(content)]),
        *(line for found, advice in problems for line in (f"problem: {found}", *next_lines(advice))),
        *(line for item in warnings for line in (f"warning: {item.found}", *next_lines(item.advice))),
        *(("", *block_table(content["newest_blocks"], STATUS_COLUMNS)) if verbose else ()),
    ]
    emit(
        {**content, "api": without_credentials(api), "problems": problems_json}, as_json=as_json, lines=lines
    )
    return ExitCode.FAILED if problems else ExitCode.OK


async def operator_list(client: NodeApi, name: str) -> dict[str, Any]:
    """Return the node's list of peers or bans, or an empty object if a proxy keeps that route from visitors."""
    with suppress(CommandError):
        if isinstance(answer := await client.get(f"/v1/{name}"), dict):
            return answer
    return {}


def check_running(data_dir: DataDir) -> None:
    """Raise UnreachableError if the node of this data directory is not running.

    Its address must not be queried then, because another node may be using it by now.
    """
    from facechain.client.base.connection_errors import START_THE_NODE
    from facechain.node.maintenance.find_and_stop_node import process_using_store
    from facechain.node.settings.last_start import has_opened_ports

    with suppress(PermissionError):  # it is another user's node, which can still be asked
        if has_opened_ports(data_dir) and process_using_store(data_dir.store) is None:
            raise UnreachableError(f"the node in {data_dir.root} is not running", advice=START_THE_NODE)


def status_problems(content: dict[str, Any]) -> list[tuple[str, str]]:
    """Return a (problem, remedy) pair for each problem that a node's status reports."""
    problems = []
    store, clock, upgrade = content["store"], content.get("clock"), content.get("upgrade")
    if store["state"] != "ok":
        remedy = "free some disk space; the node will retry automatically"
        problems.append((f"the node cannot write to its store: {store['reason']}", remedy))
    if clock is not None and clock["state"] != "ok":
        problems.append((clock["reason"], clock["cure"]))
    if content.get("mining_failure"):
        problems.append(
            (content["mining_failure"], "fix the cause or change mining_backend, then restart the node")
        )
    if upgrade is not None and not upgrade["known"]:
        version, height = upgrade["version"], upgrade["activation_height"]
        problems.append(
            (
                (
                    f"this release does not support protocol version {version}, which takes effect at height "
                    f"{height}"
                ),
                "install a newer release before then",
            )
        )
    return problems


def _status_rows(content: dict[str, Any]) -> list[tuple[str, object]]:
    from facechain.consensus.audit.not_found_reliability import NO_PEERS, why_cut_off
    from facechain.node.maintenance.doctor_bucket_checks import bucket_rows
    from facechain.node.maintenance.doctor_set_checks import set_rows

    sync, pool = content["sync"], content["mempool"]
    behind = f"{sync['behind_by']} blocks behind" if sync["syncing"] else "up to date"
    if lost := content.get("lost_final_blocks"):
        behind = f"behind its final block {lost['height']}"
    elif why_cut_off(content) == NO_PEERS:
        behind = "but may be behind because it has no peers"
    elif content.get("reported_height") and not sync["syncing"]:
        behind = f"{'stalled, ' if content.get('stale_tip') else ''}but a peer reports height {content['reported_height']}"
    elif content.get("stale_tip") and not sync["syncing"]:
        behind = "stalled"
    age = (content["now_ms"] - content["tip_time_ms"]) // 1_000
    dated = f"{timedelta(seconds=max(age, 0))} old"
    if age < 0 and (content.get("clock") or {}).get("state", "ok") != "ok":
        behind, dated = "stalled", f"dated {timedelta(seconds=-age)} in the future"
    checkpoint = content.get("checkpoint")
    missing, witness = content.get("missing_files"), content.get("witness")
    return [
        ("network", f"{content['name']} {content['network_id']}"),
        ("height", f"{content['height']}, {behind}"),
        ("newest block", f"{content['tip']}, {dated}"),
        ("checkpoint", "none" if checkpoint is None else f"block {checkpoint['height']}"),
        ("peers", content["peers"]),
        (
            "waiting",
            f"{counted(pool['statements'], 'statement')}, {pool['bytes']} bytes",
        ),
        ("published images", "not counted" if missing is None else f"{missing['count']:,} missing"),
        *set_rows(content.get("data_sets")),
        *bucket_rows(content.get("uploads") or {}),
        ("mining", _mining_text(content)),
        *([] if witness is None else [("witness", f"{witness['state']}: {witness['text']}")]),
        ("running for", timedelta(seconds=int(content["uptime_seconds"]))),
        ("version", content["version"]),
    ]


def _mining_text(content: dict[str, Any]) -> str:
    if paused := content.get("mining_paused"):
        return f"paused: {paused['reason']}"
    return f"{content['hash_rate']:,.0f} hashes per second" if content["mining"] else "no"


@click.command(epilog=examples("facechain node stop", "facechain node stop --data-dir /srv/facechain"))
@click.option(
    "--timeout",
    type=click.FloatRange(min=0, min_open=True),
    default=STOP_SECONDS,
    metavar="SECONDS",
    help="How long to wait for the node to stop.",
)
@data_dir_option
def stop(*, timeout: float, data_dir: DataDir) -> None:
    """Stop the node that uses this data directory, and wait for it to exit."""
    from facechain.node.maintenance.find_and_stop_node import stop_node

    ended = stop_node(data_dir.store, seconds=timeout)
    if ended is None:
        raise NotFoundError(f"no node is running in {data_dir.root}", advice="check --data-dir")
    if not ended:
        raise CheckFailedError(
            f"the node in {data_dir.root} is still running after {timeout:g} s",
            advice="wait longer, or see the node's log file, node.log",
        )
    say("stopped")
