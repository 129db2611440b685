"""Controls access to the admin routes, which add, remove and ban peers, and to the operator's other routes.

The admin routes need a separate token, so that a client that may submit statements cannot cut the node off from its
network. They accept requests only from the node's own machine and from addresses that the operator lists, like
Bitcoin Core's `rpcallowip`.

The routes that show metrics or peers need a token if the request has passed a reverse proxy.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.settings.value_types import PeerPattern

from .named_tokens import Scope, Tokens
from .token_file import carries_token

CHALLENGE: Final = 'Basic realm="facechain"'
"""The challenge that makes a browser ask for the token."""
_BEARER_CHALLENGE: Final = 'Bearer realm="facechain"'
"""It has a parameter, because Chromium rejects a bare scheme if a proxy joins the two challenges into one header."""

OPERATOR_ROUTES: Final = frozenset({"/metrics", "/network", "/v1/peers", "/v1/bans"})
"""The routes that show the node's metrics or the addresses of its peers."""
_OWN_MACHINE: Final = frozenset({"localhost", "127.0.0.1", "::1"})
_FORWARDING_HEADERS: Final = (
    *("forwarded", "x-forwarded", "x-original-forwarded", "via", "x-real-ip"),
    *("x-client-ip", "true-client-ip", "cf-connecting-ip"),
)
"""The beginnings of the names of the headers that proxies add."""


class _TokenRequired(ApiProblem):
    """A 401 error. Each challenge gets a header of its own, because Chromium reads only one from each."""

    def response(self) -> web.Response:
        response = super().response()
        response.headers.add("WWW-Authenticate", _BEARER_CHALLENGE)
        return response


@dataclass(frozen=True, slots=True, kw_only=True)
class AdminAccess:
    """The token and the client addresses that give access to the admin routes."""

    token: str = ""
    """The secret that a client must send to use the admin routes.

    If it is empty, only tokens that the operator created by name with the scope `admin` are accepted.
    """
    networks: Sequence[PeerPattern] = ()
    """Networks from which admin requests are accepted, in addition to loopback."""

    def check(self, request: web.Request, tokens: Tokens | None = None) -> None:
        """Raise `ApiProblem` 403 if the client's address is not allowed, or 401 if it has no admin token."""
        remote = request.remote or ""
        if not self._may_come_from(remote):
            raise ApiProblem(
                403,
                "admin-elsewhere",
                "this route accepts requests only from the node's own machine or an address in the api_admin "
                f"setting, not from {remote}",
                got=remote,
            )
        given = request.headers.get("Authorization", "")
        is_own = bool(self.token) and carries_token(given, self.token)
        if not is_own and (tokens is None or not tokens.open(given, Scope.ADMIN)):
            raise token_required("admin-token-required", "admin token (file admin-token", given)

    def _may_come_from(self, remote: str) -> bool:
        try:
            address = ip_address(remote.partition("%")[0])
        except ValueError:
            return False
        if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        return address.is_loopback or any(item.matches(remote) for item in self.networks)


def token_required(code: str, what: str, given: str) -> ApiProblem:
    """Return the HTTP 401 error for a request whose API token is missing or invalid.

    `code` is the error code of the response. `what` describes the required token for the error message.
    `given` is the request's Authorization header, which is empty if the client sent none.
    """
    return _TokenRequired(
        401,
        code,
        f"the token is {'not valid' if given else 'missing'}; send 'Authorization: Bearer TOKEN' with the "
        f"node's {what} in its data directory), or with a token from 'facechain node token new'",
        headers={"WWW-Authenticate": CHALLENGE},
    )


def is_proxied(request: web.Request, public_url: str | None) -> bool:
    """Return whether a request has a forwarding header, or is addressed to the host of `public_url`.

    A proxy that adds no header and rewrites the host cannot be recognised, so proxies must still block the
    operator's routes.
    """
    if any(name.lower().startswith(_FORWARDING_HEADERS) for name in request.headers):
        return True
    if not public_url:
        return False
    try:
        public, asked = urlsplit(public_url), urlsplit(f"//{request.host}")
        _, own_port, *_ = request.get_extra_info("sockname") or ("", 0)
        if asked.hostname in _OWN_MACHINE and asked.port == own_port != public.port:
            return False
    except ValueError:
        return True
    return (asked.hostname or "").rstrip(".") == (public.hostname or "").rstrip(".")


def check_operator(request: web.Request, public_url: str | None, own_tokens: tuple[str, ...]) -> None:
    """Raise `ApiProblem` 401 if a request has passed a proxy, and has none of the node's own tokens."""
    given = request.headers.get("Authorization", "")
    if is_proxied(request, public_url) and not any(
        carries_token(given, token) for token in own_tokens if token
    ):
        raise ApiProblem(
            401,
            "token-required",
            f"{request.path} is for the node's operator; ask the node directly instead of through its public "
            "address, or send 'Authorization: Bearer TOKEN' with the token in its file api-token",
            headers={"WWW-Authenticate": CHALLENGE},
        )
