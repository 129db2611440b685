"""The handler that registers pictures: whoever has no key of their own sends files and gets a receipt.

Owns who may and how many at a time. How a batch is made of files is the registrar's, whom the server is handed.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ....media.pixels.image import MEDIA_TYPES
from ..base.limits import REGISTRATIONS_MAX, RETRY_AFTER_SECONDS
from ..base.parameters import check_media_type, read_body
from ..base.problems import ApiProblem
from .context import context_of

ARCHIVE: Final = "application/zip"
TAKEN: Final = (*MEDIA_TYPES, ARCHIVE)
"""Media types of a request."""


async def post_images(request: web.Request) -> web.Response:
    """Register an image, or those of a zip archive, under the key that the token signs with."""
    context = context_of(request)
    check_media_type(request, *TAKEN)
    key = context.config.tokens.signer(request.headers.get("Authorization", ""))
    register = context.config.register
    if key is None or register is None:
        raise ApiProblem(
            403,
            "no-signer",
            "expected a token that signs with a ledger key, got another one; "
            "the operator makes one with: facechain node token new NAME --key KEY",
        )
    if context.load.registrations >= REGISTRATIONS_MAX:
        raise ApiProblem(
            503,
            "busy",
            f"expected at most {REGISTRATIONS_MAX} batches at a time, got more; try again",
            headers={"Retry-After": str(RETRY_AFTER_SECONDS)},
        )
    context.load.registrations += 1
    try:
        body = await read_body(request, context.config.read_body_seconds)
        async with context.uploads.alone_if_large(body):
            receipt = await register(body, key=key, api=_own_address(request), token=context.config.token)
    finally:
        context.load.registrations -= 1
    return web.json_response(receipt, status=200 if receipt["resubmission"] else 202)


def _own_address(request: web.Request) -> str:
    """Return where this very request came in, which is an address of this node that it can reach itself."""
    transport = request.transport
    if transport is None:
        raise ConnectionResetError("the client went away")
    host, port = transport.get_extra_info("sockname")[:2]
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
