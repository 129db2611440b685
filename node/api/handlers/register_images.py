"""Handles `POST /v1/images`, which registers uploaded images for clients that do not sign statements themselves.

The node signs with the key attached to the client's token. This module only checks access and limits
concurrency. A separate service, the `Registrar`, builds and submits the batch.
"""

from functools import partial
from typing import Final

from aiohttp import web

from facechain.media.disclosure import Disclosure, read_disclosures
from facechain.media.pixels.pixel_hashing import MEDIA_TYPES
from facechain.node.api.base.error_responses import ApiProblem, try_again
from facechain.node.api.base.limits import REGISTRATIONS_MAX
from facechain.node.api.base.marking_interface import RegistrationCredentials
from facechain.node.api.base.parameters import check_media_type, query_flag, read_body
from facechain.node.api.base.route_types import Query

from .server_config_and_context import context_of

ARCHIVE: Final = "application/zip"
TAKEN: Final = (*MEDIA_TYPES, ARCHIVE)
"""Media types that `POST /v1/images` accepts."""
DISCLOSE: Final = Query(
    name="disclose",
    about=f"private things to allow that would otherwise be refused, separated by commas: {', '.join(Disclosure)}",
)
YES: Final = Query(
    name="yes",
    about="whether to sign a batch that looks like a mistake; default: false",
    pattern="^(true|false)$",
)


async def post_images(request: web.Request) -> web.Response:
    """Handle `POST /v1/images`: register an uploaded image, or a zip archive of images, on the chain.

    The node signs the registration with the key that belongs to the client's API token.
    """
    context = context_of(request)
    check_media_type(request, *TAKEN)
    sender, register = sender_of(request), context.config.register
    if register is None:
        raise _no_signer()
    disclose, yes = disclosed_in(request), query_flag(request, YES.name, default=False)
    if context.load.registrations >= REGISTRATIONS_MAX:
        raise try_again(
            "busy",
            f"this node is busy: it registers at most {REGISTRATIONS_MAX} batches at a time; try again",
        )
    context.load.registrations += 1
    try:
        body = await read_body(request, context.config.read_body_seconds)
        async with context.uploads.alone_if_large(body):
            receipt = await register(
                body, key=sender.key, api=sender.api, token=sender.token, disclose=disclose, yes=yes
            )
    finally:
        context.load.registrations -= 1
    return web.json_response(receipt, status=200 if receipt["resubmission"] else 202)


def disclosed_in(request: web.Request) -> frozenset[str]:
    """Return the kinds in a request's parameter `disclose`, which may be repeated."""
    return read_disclosures(request.query.getall(DISCLOSE.name, []), partial(ApiProblem, 400, "bad-request"))


def sender_of(request: web.Request) -> RegistrationCredentials:
    """Return the signing key attached to a request's token. Raises `ApiProblem` 403 if it has none."""
    config = context_of(request).config
    key = config.tokens.signer(request.headers.get("Authorization", ""))
    if key is None:
        raise _no_signer()
    return RegistrationCredentials(key=key, api=_own_address(request), token=config.token)


def _no_signer() -> ApiProblem:
    return ApiProblem(
        403,
        "no-signer",
        "this route needs a token that signs with a ledger key; "
        "the operator can create such a token with: facechain node token new NAME --key KEY",
    )


def _own_address(request: web.Request) -> str:
    """Return the URL of the local socket that received a request, at which the node can reach its own API."""
    transport = request.transport
    if transport is None:
        raise ConnectionResetError("the client disconnected")
    host, port = transport.get_extra_info("sockname")[:2]
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
