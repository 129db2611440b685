"""Implements HTTP caching with ETags and 304 Not Modified responses (RFC 9110, section 13.1.2).

A response that sets no Cache-Control header gets `no-store` from `context.SECURITY_HEADERS`.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ....consensus.base.hashing import sha256

IMMUTABLE: Final = "public, max-age=31536000, immutable"
"""Cache-Control value for a resource that never changes under its URL."""

REVALIDATE: Final = "private, no-cache"
"""Cache-Control value that lets only the client cache a response, and makes it revalidate the ETag each time."""

_TAG_BYTES: Final = 16


def with_etag(response: web.Response) -> web.Response:
    """Add an ETag derived from the body to a response, and require clients to revalidate it."""
    body = response.body
    if isinstance(body, bytes):
        response.headers["ETag"] = f'"{sha256(body)[:_TAG_BYTES].hex()}"'
        response.headers["Cache-Control"] = REVALIDATE
    return response


def not_modified_or(request: web.Request, response: web.StreamResponse) -> web.StreamResponse:
    """Return 304 Not Modified if the request's If-None-Match has the response's ETag, and otherwise the response."""
    if_none_match, tag = request.headers.get("If-None-Match"), response.headers.get("ETag")
    if if_none_match is None or tag is None or response.status != web.HTTPOk.status_code:
        return response
    known = {item.strip().removeprefix("W/") for item in if_none_match.split(",")}
    if tag not in known and "*" not in known:
        return response
    return web.Response(
        status=304, headers={name: response.headers[name] for name in ("ETag", "Cache-Control")}
    )
