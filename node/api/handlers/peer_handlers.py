"""Handles the routes that list, add, remove, ban and unban peers.

Changes require the admin token and are saved before the response is sent.
"""

from typing import Final

from aiohttp import web

from facechain.node.api.base.error_responses import ApiProblem, bad_request
from facechain.node.api.base.limits import BAN_SECONDS_MAX
from facechain.node.api.base.parameters import read_fields
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.node_status import peer_view
from facechain.node.peers.operator_commands import NamedPeer, TooManyPeers
from facechain.node.peers.rules.bans import Ban
from facechain.node.settings.value_types import Endpoint, PeerPattern
from facechain.node.wire.limits import BAN_SECONDS, MAX_BAN_REASON_BYTES

from .server_config_and_context import context_of

JSON: Final = "application/json"
DEFAULT_REASON: Final = "banned by the operator"


async def get_peers(request: web.Request) -> web.Response:
    """Handle `GET /v1/peers`: list connected and manually added peers, and count the known addresses."""
    node = context_of(request).node
    known, worked = node.peer_control.address_counts
    return web.json_response(
        {
            "peers": [peer_view(peer) for peer in node.peers()],
            "named": [_named_view(peer) for peer in node.peer_control.named()],
            "turned_away": [
                {"node_key": key.hex(), "host": host} for key, host in node.peer_control.turned_away().items()
            ],
            "addresses": {"known": known, "worked": worked},
        }
    )


async def post_peer(request: web.Request) -> web.Response:
    """Handle `POST /v1/peers`: add a peer that the node stays connected to."""
    context = context_of(request)
    fields = await read_fields(request, context.config.read_body_seconds, required={"peer"})
    endpoint = _endpoint(fields["peer"])
    try:
        is_new = await context.node.peer_control.add(endpoint.host, endpoint.port)
    except TooManyPeers as error:
        raise ApiProblem(409, "too-many-peers", str(error)) from error
    return web.json_response({"peer": str(endpoint), "named": True}, status=201 if is_new else 200)


async def delete_peer(request: web.Request) -> web.Response:
    """Handle `DELETE /v1/peers`: remove a manually added peer, and disconnect from its address."""
    endpoint = _endpoint(request.query.get("peer", ""))
    if not await context_of(request).node.peer_control.remove(endpoint.host, endpoint.port):
        raise ApiProblem(
            404,
            "peer-not-found",
            "no such peer has been added or is connected; use its HOST:PORT as shown by 'facechain peers list'",
            got=str(endpoint),
        )
    return web.json_response({"peer": str(endpoint), "named": False})


async def get_bans(request: web.Request) -> web.Response:
    """Handle `GET /v1/bans`: list the bans in force, ordered by expiry."""
    bans = sorted(context_of(request).node.peer_control.bans().items(), key=lambda item: item[1].until_ms)
    return web.json_response({"bans": [_ban_view(pattern, ban) for pattern, ban in bans]})


async def post_ban(request: web.Request) -> web.Response:
    """Handle `POST /v1/bans`: ban a node key, an address or a network."""
    context = context_of(request)
    fields = await read_fields(
        request, context.config.read_body_seconds, required={"peer"}, optional={"reason", "seconds"}
    )
    pattern = _pattern(fields["peer"])
    reason = fields.get("reason", DEFAULT_REASON)
    if not isinstance(reason, str) or not reason.isprintable():
        raise bad_request("reason", expected="one line of printable text", got=repr(reason)[:80])
    if (size := len(reason.encode(errors="replace"))) > MAX_BAN_REASON_BYTES:
        raise bad_request("reason", expected=f"at most {MAX_BAN_REASON_BYTES} bytes", got=f"{size} bytes")
    seconds = fields.get("seconds", BAN_SECONDS)
    if isinstance(seconds, bool) or not isinstance(seconds, int) or not 1 <= seconds <= BAN_SECONDS_MAX:
        raise bad_request(
            "seconds", expected=f"a whole number from 1 to {BAN_SECONDS_MAX}", got=str(seconds)[:80]
        )
    ban = await context.node.peer_control.ban(pattern, reason, seconds)
    return web.json_response(_ban_view(pattern, ban), status=201)


async def delete_ban(request: web.Request) -> web.Response:
    """Handle `DELETE /v1/bans`: lift a ban."""
    pattern = _pattern(request.query.get("peer", ""))
    if not await context_of(request).node.peer_control.unban(pattern):
        raise ApiProblem(
            404,
            "ban-not-found",
            "there is no such ban; use the key, address or network as shown by 'facechain peers bans'",
            got=str(pattern),
        )
    return web.json_response({"peer": str(pattern), "banned": False})


def _named_view(peer: NamedPeer) -> JsonObject:
    (host, port), error = peer.endpoint, peer.last_error
    return {
        "peer": str(Endpoint(host=host, port=port)),
        "connected": peer.connected,
        "failures": peer.failures,
        "last_success_ms": peer.last_success_ms,
        "itself": peer.is_itself,
        "last_error": None
        if error is None
        else {"code": error.reason, "reason": error.message, "cure": error.advice},
    }


def _ban_view(pattern: PeerPattern, ban: Ban) -> JsonObject:
    return {
        "peer": str(pattern),
        "reason": ban.reason,
        "since_ms": ban.since_ms,
        "until_ms": ban.until_ms,
        "by_operator": ban.by_operator,
    }


def _endpoint(text: object) -> Endpoint:
    try:
        if isinstance(text, str) and (endpoint := Endpoint.parse(text)).port:
            return endpoint
    except ValueError:
        pass
    raise bad_request("peer", expected="HOST:PORT", got=str(text)[:80])


def _pattern(text: object) -> PeerPattern:
    try:
        if isinstance(text, str):
            return PeerPattern.parse(text)
    except ValueError:
        pass
    raise bad_request(
        "peer", expected="a node key of 64 hex digits, an address or a network", got=str(text)[:80]
    )
