"""Decides whether other origins and proxies may use a response, and stops other websites from writing."""

from typing import TYPE_CHECKING, Final

from aiohttp import web

from facechain.node.api.base.error_responses import ApiProblem

if TYPE_CHECKING:
    from .server_config_and_context import ApiConfig

READING: Final = frozenset({"GET", "HEAD"})

_OWN_SITES: Final = frozenset({"same-origin", "none"})
"""The values of `Sec-Fetch-Site` for the node's own pages and for the address bar.

`same-site` is not among them, because it covers every other server of a university.
"""


def set_sharing_headers(request: web.Request, response: web.StreamResponse, config: ApiConfig) -> None:
    """Add CORS headers for allowed origins, and forbid shared caching if reads require a token."""
    if config.read_token:
        kept = response.headers["Cache-Control"]
        response.headers["Cache-Control"] = kept.replace("public", "private", 1)
    if not config.origins or request.method not in READING:
        return
    # A response to a request without an Origin varies too, or a cache would serve it to the allowed origins.
    response.headers["Vary"] = "Origin"
    origin = request.headers.get("Origin")
    if origin is not None and not config.origins.isdisjoint({"*", origin}):
        response.headers["Access-Control-Allow-Origin"] = origin
        response.headers["Cross-Origin-Resource-Policy"] = "cross-origin"


def check_own_origin(request: web.Request, public_url: str | None) -> None:
    """Raise `ApiProblem` 403 if a request has Basic credentials, and its browser says that another origin made it.

    Once a visitor has entered a token as a password, the browser adds it to every request to the node, even to one
    that another site's page makes. A page cannot forge the headers in which the browser names the request's origin.
    Scripts send neither of those headers, and a browser never adds a Bearer token by itself, so neither is
    affected.
    """
    scheme = request.headers.get("Authorization", "").partition(" ")[0]
    if scheme.lower() == "basic" and _is_from_other_origin(request, public_url):
        raise ApiProblem(
            403,
            "cross-origin",
            "this request came from a page of another origin, so it cannot change anything with the password that "
            "your browser has remembered; a program should send 'Authorization: Bearer TOKEN' instead",
        )


def _is_from_other_origin(request: web.Request, public_url: str | None) -> bool:
    if (site := request.headers.get("Sec-Fetch-Site")) is not None:
        return site not in _OWN_SITES
    # Browsers send that header only over HTTPS and to their own machine, but every write has an Origin.
    if (origin := request.headers.get("Origin")) is None:
        return False
    if public_url is not None and f"{public_url}/".lower().startswith(f"{origin}/".lower()):
        return False
    return origin.lower() != f"{request.scheme}://{request.host}".lower()
