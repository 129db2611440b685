"""Implements HTTP caching with ETags and 304 Not Modified responses (RFC 9110, section 13.1.2), and resumed downloads.

A response that sets no Cache-Control header gets `no-store` from `context.SECURITY_HEADERS`.
"""

import re
from typing import Final

from aiohttp import web

from facechain.consensus.base.hashing import sha256

IMMUTABLE: Final = "public, max-age=31536000, immutable"
"""Cache-Control value for a resource that never changes under its URL, and that nobody can have removed."""

REMOVABLE: Final = "public, max-age=86400, must-revalidate"
"""Cache-Control value for what can be erased, withdrawn or hidden. No cache may serve it for more than a day."""

REVALIDATE: Final = "private, no-cache"
"""Cache-Control value that lets only the client cache a response, and makes it revalidate the ETag each time."""

_TAG_BYTES: Final = 16
_RESUMABLE_BYTES: Final = 2**16
_REST: Final = re.compile(r"bytes=([0-9]{1,12})-")


def with_etag(response: web.Response) -> web.Response:
    """Add an ETag derived from the body to a response, and require clients to revalidate it."""
    body = response.body
    if isinstance(body, bytes):
        response.headers["ETag"] = _tag_of(body)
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


def with_range(request: web.Request, response: web.StreamResponse) -> None:
    """Apply a `Range: bytes=N-` header to a large response, so that a client can resume its download.

    The whole body is sent if If-Range names another ETag. It is also sent for other forms of Range, as RFC
    9110 allows.
    """
    body = response.body if isinstance(response, web.Response) else None
    if request.method != "GET" or response.status != web.HTTPOk.status_code:
        return
    if not isinstance(response, web.Response) or not isinstance(body, bytes) or len(body) < _RESUMABLE_BYTES:
        return
    if "ETag" not in response.headers:
        response.headers["ETag"] = _tag_of(body)
    tag, asked = response.headers["ETag"], _REST.fullmatch(request.headers.get("Range", ""))
    if asked and (start := int(asked[1])) < len(body) and request.headers.get("If-Range", tag) == tag:
        response.set_status(web.HTTPPartialContent.status_code)
        response.headers["Content-Range"] = f"bytes {start}-{len(body) - 1}/{len(body)}"
        response.body = body[start:]


def named_by(digest: bytes) -> dict[str, str]:
    """Return headers that use the content's hash as its ETag, and that forbid caching."""
    return {"ETag": f'"{digest.hex()}"', "Cache-Control": "no-store"}


def _tag_of(body: bytes) -> str:
    return f'"{sha256(body)[:_TAG_BYTES].hex()}"'
