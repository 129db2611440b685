"""Sets the CORS and Cache-Control headers that decide whether other origins and proxies may use a response."""

from typing import TYPE_CHECKING, Final

from aiohttp import web

if TYPE_CHECKING:
    from .server_config_and_context import ApiConfig

READING: Final = frozenset({"GET", "HEAD"})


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
