"""`facechain peers` lists, adds, removes and bans the peers of a running node.

The commands call the node's HTTP API. Those that change something need the node's admin token.
"""

from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.options import (
    LongNameOption,
    api_option,
    data_dir_option,
    duration_seconds,
    examples,
    json_option,
)
from facechain.cli.common.output import columns, emit, say
from facechain.cli.errors import RefusedError
from facechain.consensus.base.display import time_text

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.system.data_dir import DataDir


@click.group()
def peers() -> None:
    """List, add, remove and ban the peers of a running node."""


@peers.command(name="list", epilog=examples("facechain peers list", "facechain peers list --json"))
@api_option
@data_dir_option
@json_option
def list_command(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List connected peers, and added peers that are not connected."""
    answer = _call_api(api, data_dir, "GET", "/v1/peers")
    emit(answer, as_json=as_json, lines=_peer_lines(answer))


def _peer_lines(answer: Mapping[str, Any]) -> list[str]:
    rows = [
        (
            peer["address"],
            "in" if peer["inbound"] else "out",
            str(peer["height"]),
            "" if peer["ping_ms"] is None else f"{peer['ping_ms']:.0f} ms",
            f"{peer['connected_seconds']:.0f} s",
            peer["user_agent"],
            peer["node_key"],
        )
        for peer in answer["peers"]
    ]
    lines = columns(("ADDRESS", "DIRECTION", "HEIGHT", "PING", "SINCE", "SOFTWARE", "NODE KEY"), rows)
    for peer in answer["named"]:
        if peer.get("itself"):
            lines.append(f"not connected: {peer['peer']} (it leads to this node itself)")
        elif not peer["connected"]:
            lines.append(f"not connected: {peer['peer']} (failed attempts: {peer['failures']})")
            if error := peer.get("last_error"):
                lines.append(f"  {error['reason']}")
    known = answer["addresses"]
    return [*lines, f"{known['known']} addresses known, {known['worked']} of them worked"]


@peers.command(epilog=examples("facechain peers add node.example.org:7440"))
@click.argument("peer", metavar="HOST[:PORT]")
@api_option
@data_dir_option
@json_option
def add(*, peer: str, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Add a peer to stay connected to, even after a restart. The default port is 7440."""
    peer = _check_peer(peer, is_endpoint=True)
    answer = _call_api(api, data_dir, "POST", "/v1/peers", content={"peer": peer})
    emit(
        answer,
        as_json=as_json,
        lines=[f"{answer['peer']} was added; 'facechain peers list' shows when it is connected"],
    )


@peers.command(epilog=examples("facechain peers remove node.example.org:7440"))
@click.argument("peer", metavar="HOST[:PORT]")
@api_option
@data_dir_option
@json_option
def remove(*, peer: str, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Remove a peer that you added, and disconnect it.

    A peer listed in the node's settings is added again at the next start. To stop a peer from connecting
    again, ban it.
    """
    peer = _check_peer(peer, is_endpoint=True)
    answer = _call_api(api, data_dir, "DELETE", "/v1/peers", query={"peer": peer})
    emit(answer, as_json=as_json, lines=[f"{answer['peer']} was removed"])


@peers.command(
    epilog=examples(
        "facechain peers ban 192.0.2.7",
        "facechain peers ban 198.51.100.0/24 --for 7d --reason 'floods us'",
        "facechain peers ban 2b8f…64-digits…",
    )
)
@click.argument("peer")
@click.option(
    "--for",
    "duration",
    cls=LongNameOption,
    default="24h",
    metavar="TIME",
    help="Length of the ban: a number followed by s, m, h or d.",
)
@click.option("--reason", metavar="TEXT", help="Reason for the ban. It is stored, and sent to the peer.")
@api_option
@data_dir_option
@json_option
def ban(*, peer: str, duration: str, reason: str | None, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Disconnect and ban PEER, which is a node key, an address or a network.

    Anyone can create a new node key, so to keep someone out, ban their address or network.
    """
    _check_peer(peer, is_endpoint=False)
    content: dict[str, object] = {"peer": peer, "seconds": duration_seconds(duration, "--for")}
    if reason is not None:
        content["reason"] = reason
    answer = _call_api(api, data_dir, "POST", "/v1/bans", content=content)
    emit(answer, as_json=as_json, lines=[f"{answer['peer']} is banned until {time_text(answer['until_ms'])}"])


@peers.command(epilog=examples("facechain peers unban 192.0.2.7"))
@click.argument("peer")
@api_option
@data_dir_option
@json_option
def unban(*, peer: str, api: str, data_dir: DataDir, as_json: bool) -> None:
    """Lift a ban. Specify PEER as `facechain peers bans` shows it."""
    _check_peer(peer, is_endpoint=False)
    answer = _call_api(api, data_dir, "DELETE", "/v1/bans", query={"peer": peer})
    emit(answer, as_json=as_json, lines=[f"{answer['peer']} is no longer banned"])


@peers.command(epilog=examples("facechain peers bans", "facechain peers bans --json"))
@api_option
@data_dir_option
@json_option
def bans(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List the bans, with their reasons and expiry times."""
    answer = _call_api(api, data_dir, "GET", "/v1/bans")
    rows = [
        (ban["peer"], time_text(ban["until_ms"]), "operator" if ban["by_operator"] else "node", ban["reason"])
        for ban in answer["bans"]
    ]
    if not rows and not as_json:
        say("no peers are banned")
        return
    emit(answer, as_json=as_json, lines=columns(("PEER", "UNTIL", "BY", "REASON"), rows))


@peers.command(epilog=examples("facechain peers equivocations", "facechain peers equivocations --json"))
@api_option
@data_dir_option
@json_option
def equivocations(*, api: str, data_dir: DataDir, as_json: bool) -> None:
    """List keys that signed two different blocks or statements for the same position.

    The list covers the time since the node started. These keys are not banned. If a key is listed, contact
    its owner, because the key may have been stolen.
    """
    answer = _call_api(api, data_dir, "GET", "/v1/equivocations")
    rows = [
        (
            entry["key"],
            f"block {item['height']}" if item["kind"] == "block" else f"statement {item['sequence']}",
            item["first"],
            item["second"],
            time_text(item["at_ms"]),
        )
        for entry in answer["keys"]
        for item in entry["found"]
    ]
    if not rows and not as_json:
        say("no equivocations: no key has signed two conflicting blocks or statements")
        return
    emit(answer, as_json=as_json, lines=columns(("KEY", "WHERE", "FIRST", "SECOND", "SEEN"), rows))


def _check_peer(text: str, *, is_endpoint: bool) -> str:
    """Return a peer in full. Refuse what the node would refuse, with the same exit code, but name the mistake."""
    from facechain.node.settings.value_types import PATTERN, PEER

    kind = PEER if is_endpoint else PATTERN
    try:
        return str(kind.read(text))
    except ValueError:
        raise RefusedError(
            f"the peer must be {kind.expected}, not {text[:80]!r}", advice=kind.fault(text) or None
        ) from None


def _call_api(
    api: str,
    data_dir: DataDir,
    method: str,
    path: str,
    *,
    query: Mapping[str, str] | None = None,
    content: Mapping[str, object] | None = None,
) -> dict[str, Any]:
    from facechain.client.base.api_tokens import ask_node

    answer: dict[str, Any] = ask_node(
        api,
        data_dir,
        lambda client: client.call(method, path, query=query, content=content),
        as_admin=method != "GET",
    )
    return answer
