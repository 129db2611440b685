"""Handles `/v1/marked-images`, through which an image generator has its images marked as AI-generated.

The node returns the marked file and registers it on the chain. The client can then ask how far the
registration has got.

This module checks access, parses the options and builds the response. The server's `MarkingPort` does the
marking and registering.
"""

import json
import textwrap
from typing import Final

from aiohttp import web

from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind
from facechain.media.errors import MarkError
from facechain.media.marks.generator_model import Model
from facechain.media.pixels.pixel_hashing import MEDIA_TYPES
from facechain.media.watermark.strength import WatermarkStrength
from facechain.node.api.base.error_responses import ApiProblem, bad_request
from facechain.node.api.base.limits import CONFIRMATIONS_AWAITED_MAX
from facechain.node.api.base.marking_interface import MarkChoices, MarkingPort, RegistrationCredentials
from facechain.node.api.base.parameters import (
    check_media_type,
    path_hash,
    query_flag,
    query_uint,
    read_body,
    read_hash,
)
from facechain.node.api.base.route_types import Query
from facechain.node.base.role_advice import cautious_grant_advice

from .register_images import DISCLOSE, disclosed_in, sender_of
from .server_config_and_context import ApiContext, context_of

PATH: Final = "/v1/marked-images"
TAKEN: Final = (*MEDIA_TYPES, "application/octet-stream")
NOTES_CHARACTERS_MAX: Final = 500
"""Longest text in the response header `Facechain-Notes`, which carries remarks about the marking of an image.

Proxies limit the size of response headers; nginx allows 4 KiB.
"""

_FLAG: Final = "^(true|false)$"
PARAMETERS: Final = (
    Query(name="model", about="name of the model that generated the image; it becomes public", required=True),
    Query(name="model_version", about="the model's version"),
    Query(name="model_weights", about="SHA-256 of the model's weights", pattern="^[0-9a-fA-F]{64}$"),
    Query(name="publish", about="whether anyone can download the file; default: false", pattern=_FLAG),
    Query(
        name="perceptual_hash", about="whether to register the perceptual hash; default: true", pattern=_FLAG
    ),
    Query(name="watermark", about="whether to add a watermark; default: true", pattern=_FLAG),
    Query(
        name="watermark_strength",
        about="the watermark's strength; default: normal",
        pattern=f"^({'|'.join(WatermarkStrength)})$",
    ),
    Query(
        name="watermark_optional",
        about="whether to mark an image without a watermark if it cannot carry one; default: false",
        pattern=_FLAG,
    ),
    Query(
        name="keep_other_watermark",
        about="whether to accept an upright image that has another provider's watermark; default: false",
        pattern=_FLAG,
    ),
    Query(name="remove_prompts", about="whether to remove prompts; default: false", pattern=_FLAG),
    Query(name="source_type", about="how the image was made", pattern="^(generated|composite)$"),
    DISCLOSE,
)
WAIT: Final = Query(
    name="wait", about="number of confirmations to wait for", maximum=CONFIRMATIONS_AWAITED_MAX
)
IDEMPOTENCY_KEY: Final = Query(
    name="Idempotency-Key",
    about="any unique text; repeating the request with the same text within a day returns the same file and registration",
)
HEADERS: Final = {
    "Facechain-Receipt": "path of the registration's receipt",
    "Facechain-File-Hash": "SHA-256 of the marked file",
    "Facechain-Pixel-Hash": "pixel hash of the marked image",
    "Facechain-Notes": "what marking could not preserve, as a JSON string; omitted if nothing was lost",
}


async def post_marked_images(request: web.Request) -> web.Response:
    """Handle `POST /v1/marked-images`: mark the uploaded image as AI-generated and return the marked file.

    The response is sent once the image's registration is saved on disk, before it reaches the chain.
    """
    context, sender = context_of(request), sender_of(request)
    with context.metrics.marking.counting():
        marking, choices = _marking(context), _choices(request)
        check_media_type(request, *TAKEN)
        await _check_may_register(context, sender)
        body = await read_body(request, context.config.read_body_seconds)
        marked = await marking.mark(body, choices, sender)
    headers = {
        "Facechain-Receipt": f"{PATH}/{marked.file_hash.hex()}",
        "Facechain-File-Hash": marked.file_hash.hex(),
        "Facechain-Pixel-Hash": marked.pixel_hash.hex(),
    }
    if marked.notes:
        headers["Facechain-Notes"] = json.dumps(
            textwrap.shorten(" ".join(marked.notes), NOTES_CHARACTERS_MAX)
        )
    return web.Response(body=marked.data, content_type=marked.media_type, headers=headers)


async def get_marked_image(request: web.Request) -> web.Response:
    """Handle `GET /v1/marked-images/{hash}`: report how far the registration of a marked image has got.

    The image must have been marked with the signing key that belongs to the request's API token.
    """
    sender, file_hash = sender_of(request), path_hash(request, "hash")
    wait = query_uint(request, "wait", 0, maximum=CONFIRMATIONS_AWAITED_MAX)
    return web.json_response(await _marking(context_of(request)).receipt(file_hash, sender, wait=wait))


def _marking(context: ApiContext) -> MarkingPort:
    if context.config.marking is None:
        raise ApiProblem(
            501, "marking-unavailable", "this node was started without support for marking images"
        )
    return context.config.marking


def _choices(request: web.Request) -> MarkChoices:
    from facechain.media.marks.marker import MarkOptions  # noqa: PLC0415
    from facechain.media.marks.source_type_writer import SourceType  # noqa: PLC0415

    source = request.query.get("source_type")
    if source is not None and source not in tuple(SourceType):
        raise bad_request("source_type", expected=" or ".join(SourceType), got=source[:80])
    strength = request.query.get("watermark_strength", WatermarkStrength.NORMAL)
    if strength not in tuple(WatermarkStrength):
        raise bad_request("watermark_strength", expected=" or ".join(WatermarkStrength), got=strength[:80])
    choices = MarkChoices(
        model=_model(request),
        publish=query_flag(request, "publish", default=False),
        perceptual_hash=query_flag(request, "perceptual_hash", default=True),
        watermark=query_flag(request, "watermark", default=True),
        options=MarkOptions(
            source_type=None if source is None else SourceType(source),
            remove_prompts=query_flag(request, "remove_prompts", default=False),
            watermark_strength=WatermarkStrength(strength),
            watermark_optional=query_flag(request, "watermark_optional", default=False),
            keep_other_watermark=query_flag(request, "keep_other_watermark", default=False),
        ),
        idempotency_key=_idempotency_key(request),
        disclose=disclosed_in(request),
    )
    if choices.publish and not choices.perceptual_hash:
        raise ApiProblem(400, "bad-request", "publish=true cannot be combined with perceptual_hash=false")
    return choices


def _idempotency_key(request: web.Request) -> str | None:
    """Return the header `Idempotency-Key` without the quotes that it may have; None if it is missing or empty."""
    return request.headers.get(IDEMPOTENCY_KEY.name, "").removeprefix('"').removesuffix('"') or None


def _model(request: web.Request) -> Model:
    name, version, weights = map(request.query.get, ("model", "model_version", "model_weights"))
    if name is None:
        raise ApiProblem(400, "bad-request", "the model's name is missing; add ?model=NAME", expected="model")
    try:
        return Model(
            name=name,
            version=version,
            weights=None if weights is None else read_hash(weights, "model_weights"),
        )
    except MarkError as error:
        raise ApiProblem(400, "bad-request", str(error), expected=error.expected, got=error.got) from error


async def _check_may_register(context: ApiContext, sender: RegistrationCredentials) -> None:
    """Raise `ApiProblem` 403 if the client's signing key has no role that may register images.

    This is checked before marking. Otherwise the client would get a marked file whose registration the chain
    then refuses.
    """
    public = sender.key.public
    roles = await context.reader.view(lambda snapshot: snapshot.state.roles_at(public, snapshot.height + 1))
    if not any(role in roles for role in PERMISSIONS[Kind.IMAGE_BATCH]):
        raise ApiProblem(
            403,
            "unauthorized-author",
            f"the token's key {public.hex()} is not allowed to register images; {cautious_grant_advice('submitter', public)}",
        )
