"""Answers that a client has already: their tags, and 304 instead of sending them again (RFC 9110, section 13.1.2).

Owns the headers ETag, If-None-Match and Cache-Control of answers that may be kept. Whatever says nothing of itself is
never stored (`context.SECURITY_HEADERS`).
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ....consensus.base.hashing import sha256

IMMUTABLE: Final = "public, max-age=31536000, immutable"
"""For what can never change under its address."""

ASK_AGAIN: Final = "private, no-cache"
"""For what may be kept, but only by who asked, and only if it is asked for again with its tag."""

_TAG_BYTES: Final = 16


def tagged(response: web.Response) -> web.Response:
    """Give an answer a tag that follows from its bytes."""
    body = response.body
    if isinstance(body, bytes):
        response.headers["ETag"] = f'"{sha256(body)[:_TAG_BYTES].hex()}"'
        response.headers["Cache-Control"] = ASK_AGAIN
    return response


def unless_known(request: web.Request, response: web.StreamResponse) -> web.StreamResponse:
    """Return the answer, or 304 without a body when the client names its tag."""
    asked, tag = request.headers.get("If-None-Match"), response.headers.get("ETag")
    if asked is None or tag is None or response.status != web.HTTPOk.status_code:
        return response
    known = {item.strip().removeprefix("W/") for item in asked.split(",")}
    if tag not in known and "*" not in known:
        return response
    return web.Response(
        status=304, headers={name: response.headers[name] for name in ("ETag", "Cache-Control")}
    )
