"""Says why a node is not connected to its configured peers, and which peers it turns away, for `doctor` and `node status`."""

import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from facechain.consensus.base.display import counted
from facechain.media.files.image_finder import join_names
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.exposure import admitting_line
from facechain.node.settings.value_types import Endpoint

from .doctor_findings import DoctorFinding, good, warning

TLS_SECONDS: Final = 1.0
_ASK_OPERATOR: Final = "contact that peer's operator, or add another peer"


def examine_named_peers(named: Sequence[Mapping[str, Any]]) -> Iterator[DoctorFinding]:
    """Report each configured peer that is not connected. `named` is the list of that name in `GET /v1/peers`."""
    for peer in named:
        if peer["connected"]:
            continue
        if peer.get("itself"):
            yield good("peer", f"{peer['peer']} leads to this node itself, or to one with a copy of its key")
            continue
        count = peer["failures"]
        found = f"{peer['peer']}: {counted(count, 'connection attempt')} failed"
        if error := peer.get("last_error"):
            found = (
                f"{found}; last error: {error['reason']}" if count else f"{peer['peer']}: {error['reason']}"
            )
        yield warning("peer", found, (error and error["cure"]) or _ASK_OPERATOR)


def examine_turned_away(config: NodeConfig, peers: Sequence[Mapping[str, str]]) -> Iterator[DoctorFinding]:
    """Report the peers that a closed node has turned away. `peers` is the list `turned_away` in `GET /v1/peers`."""
    if peers:
        hosts = join_names(sorted({peer["host"] for peer in peers}))
        line = admitting_line(config, [peer["node_key"] for peer in peers])
        yield warning(
            "access",
            f"this node is closed to visitors, and has turned away {counted(len(peers), 'peer')} at {hosts}",
            f"if you trust them, restart the node with this line in config.toml: {line}",
        )


def probe_peer(peer: Endpoint, seconds: float) -> DoctorFinding:
    """Check, for a node that is not running, that a configured peer's port is open and does not refuse TLS."""
    from facechain.node.wire import dial_errors, tls  # noqa: PLC0415 - aiohttp loads slowly

    try:
        connection = socket.create_connection((peer.host, peer.port), seconds)
    except OSError as error:
        reason = "connection timed out" if isinstance(error, TimeoutError) else error.strerror or str(error)
        advice = dial_errors.dial_failure(peer.host, peer.port, error).advice
        return warning("peer", f"{peer}: {reason}", f"{advice}{dial_errors.proxy_note()}")
    try:
        with connection, suppress(TimeoutError):  # a busy peer may be slow, but an API refuses at once
            connection.settimeout(TLS_SECONDS)
            tls.client_context().wrap_socket(connection, server_hostname=peer.host).close()
    except OSError as error:
        failure = dial_errors.dial_failure(peer.host, peer.port, error)
        return warning("peer", failure.message, failure.advice or _ASK_OPERATOR)
    return good("peer", f"{peer} is reachable")
