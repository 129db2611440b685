"""Recognises requests that have passed a reverse proxy, and keeps them from the operator's routes.

A proxy that adds no header and rewrites the host cannot be recognised, so proxies must still block those routes.
"""

from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from facechain.node.api.base.error_responses import ApiProblem

from .admin_access import CHALLENGE
from .token_file import carries_token

OPERATOR_ROUTES: Final = frozenset({"/metrics", "/network", "/v1/peers", "/v1/bans"})
"""The routes that show the node's metrics or the addresses of its peers."""
_OWN_MACHINE: Final = frozenset({"localhost", "127.0.0.1", "::1"})
_FORWARDING_HEADERS: Final = (
    *("forwarded", "x-forwarded", "x-original-forwarded", "via", "x-real-ip"),
    *("x-client-ip", "true-client-ip", "cf-connecting-ip"),
)
"""The beginnings of the names of the headers that proxies add."""


def is_proxied(request: web.Request, public_url: str | None) -> bool:
    """Return whether a request has a forwarding header, or is addressed to the host of `public_url`."""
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
