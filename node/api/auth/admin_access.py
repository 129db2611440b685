"""Controls access to the admin routes, which add, remove and ban peers.

These routes need a separate token, so that a client that may submit statements cannot cut the node off from
its network. They accept requests only from the node's own machine and from addresses that the operator lists,
like Bitcoin Core's `rpcallowip`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv6Address, ip_address
from typing import Final

from aiohttp import web

from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.settings.value_types import PeerPattern

from .named_tokens import Scope, Tokens
from .token_file import carries_token

CHALLENGE: Final = 'Basic realm="facechain"'
"""The challenge that makes a browser ask for the token."""
_BEARER_CHALLENGE: Final = 'Bearer realm="facechain"'
"""It has a parameter, because Chromium rejects a bare scheme if a proxy joins the two challenges into one header."""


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
