"""Handles `GET /v1/batches/{id}/faces/{text}`, the address at which a text always gives the same image of a batch."""

import re
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import Final
from urllib.parse import unquote_to_bytes

from aiohttp import web

from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.pixels.copies import CopyOptions
from facechain.media.portraits.options import ATTRIBUTES, GROUPS, PortraitOptions
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, bad_request, not_found
from facechain.node.api.base.http_caching import REMOVABLE
from facechain.node.api.base.parameters import path_hash, read_uint
from facechain.node.api.base.route_types import Query
from facechain.node.api.views.face_choice import CLUSTER, ChosenFace, FaceChooser, FaceFilter
from facechain.node.image_store.due.regenerated_portraits import PortraitRecipes
from facechain.system.errors import ConfigError

from .face_files import SIZE_MAX, FaceFiles
from .server_config_and_context import ApiContext, context_of

PATH: Final = "/v1/batches/{id}/faces/{text}"
ROUTER_PATH: Final = PATH.replace("{text}", r"{text:[\s\S]*}")
"""The path for the router, whose usual pattern stops at a slash or a brace."""


def _values_of(name: str) -> str:
    return ", ".join((*ATTRIBUTES[name], *GROUPS.get(name, ())))


PARAMETERS: Final = (
    *(
        Query(name=name, about=f"only portraits with one of these comma-separated values: {_values_of(name)}")
        for name in ATTRIBUTES
    ),
    Query(name=CLUSTER, about="only images in this cluster", maximum=NO_CLUSTER - 1),
    Query(
        name="size",
        about="length of the longer side in pixels, including the border",
        minimum=1,
        maximum=SIZE_MAX,
    ),
    Query(name="border", about="whether to centre the image on a grey background", pattern="^(true|false)$"),
)
HEADERS: Final = {
    "Facechain-Pixel-Hash": "pixel hash of the registered image, for `/v1/images/{hash}` and `facechain audit`",
    "Facechain-File-Hash": "SHA-256 of the registered file",
}
_EMBEDDING: Final = {
    "Access-Control-Allow-Origin": "*",
    "Access-Control-Expose-Headers": ", ".join((*HEADERS, "ETag")),
    "Cross-Origin-Resource-Policy": "cross-origin",
}
_NAMES: Final = tuple(query.name for query in PARAMETERS)
_MEANT: Final = {"gender": "sex", "s": "size", "width": "size", "height": "size"}
"""The names that other avatar services have for these parameters."""
_UNRELATED: Final = frozenset({"page", "image", "site", "order"})
"""Usual parameters of other programs that happen to resemble one of these."""
_SWITCH: Final = dict.fromkeys(("", "true", "1", "yes"), True) | dict.fromkeys(("false", "0", "no"), False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Faces:
    """The caches that the requests of one server share."""

    chooser: FaceChooser
    files: FaceFiles
    recipes: PortraitRecipes = field(default_factory=PortraitRecipes)


FACES: Final[web.AppKey[Faces]] = web.AppKey("faces", Faces)


async def get_face(request: web.Request) -> web.Response:
    """Return the image that a text chooses. Pages of any site may use the answer, unless reads need a token."""
    embedding = {} if context_of(request).config.read_token else _EMBEDDING
    try:
        response = await _answer(request)
    except ApiProblem as problem:
        response = problem.response()
    response.headers.update(embedding)
    return response


async def _answer(request: web.Request) -> web.Response:
    context, faces = context_of(request), request.app[FACES]
    if not context.config.faces:
        raise not_found("faces-off", "this node's operator has disabled face URLs (the api_faces setting)")
    _check_names(request)
    batch, text = path_hash(request, "id"), _read_text(request)
    wanted, options = _read_filter(request), _read_options(request)

    def describe(snapshot: ChainSnapshot, face: ChosenFace) -> tuple[Record, bool]:
        if not _is_available(snapshot, context, face):
            raise _unavailable(face.record)
        return face.record, faces.recipes.at(snapshot.chain, face.place) is not None

    record, is_portrait = await faces.chooser.choose(batch, text, wanted, describe)
    # The tag is weak, because two nodes may compress the same pixels differently.
    tag = f"{record.pixel_hash.hex()}-{options.size or 0}-{int(options.border)}"
    headers = {
        "Cache-Control": REMOVABLE,
        "ETag": f'W/"{tag}"',
        "Facechain-Pixel-Hash": record.pixel_hash.hex(),
        "Facechain-File-Hash": record.file_hash.hex(),
    }
    # The middleware's 304 would lack the headers for embedding, and browsers would then block their cached copy.
    if any(known.value in {tag, "*"} for known in request.if_none_match or ()):
        return web.Response(status=304, headers=headers)
    made = await faces.files.get(context, record, options, is_portrait=is_portrait)
    if made is None:
        raise _unavailable(record)
    return web.Response(body=made.data, content_type=made.media_type, headers=headers)


def _is_available(snapshot: ChainSnapshot, context: ApiContext, face: ChosenFace) -> bool:
    objects, digest = context.objects, face.record.file_hash
    if objects is None or face.part in snapshot.hidden_ids:
        return False
    if snapshot.files.state(snapshot.chain, digest) is not FileState.PUBLISHED:
        return False
    return objects.holds(digest) or objects.is_regenerated(digest) or objects.is_at_peer(digest)


def _unavailable(record: Record) -> ApiProblem:
    message = "this node does not show the image that this text selects; another node may have it"
    return not_found("object-not-available", message, got=record.file_hash.hex())


def _read_text(request: web.Request) -> bytes:
    """Return the bytes of the rest of the path, whether or not they are UTF-8."""
    encoded = request.rel_url.raw_path.split("/", PATH.count("/"))[-1]
    return unquote_to_bytes(encoded.encode(errors="surrogateescape"))


def _check_names(request: web.Request) -> None:
    """Refuse a misspelt parameter, since correcting it later would change every face. Others are ignored."""
    for name in request.query:
        if name in _NAMES or name in _UNRELATED:
            continue
        plain = name.lower().removeprefix("amp;")
        if meant := _MEANT.get(plain) or next(iter(get_close_matches(plain, _NAMES, cutoff=0.75)), None):
            message = f"this route does not recognise the parameter {name[:80]!r}; use {meant}"
            raise ApiProblem(400, "unknown-parameter", message, expected=meant, got=name[:80])


def _read_filter(request: web.Request) -> FaceFilter:
    restrictions = []
    for name in ATTRIBUTES:
        for values in filter(None, request.query.getall(name, ())):
            restriction = f"{name}={values.replace('70 ', '70+')}"  # a typed `70+` arrives with a space
            try:
                PortraitOptions.parse([restriction])
            except ConfigError:
                raise bad_request(name, expected=f"among {_values_of(name)}", got=values[:80]) from None
            restrictions.append(restriction)
    text = _single(request, CLUSTER)
    cluster = read_uint(text, CLUSTER, maximum=NO_CLUSTER - 1) if text else None
    return FaceFilter(attributes=PortraitOptions.parse(restrictions).allowed, cluster=cluster)


def _read_options(request: web.Request) -> CopyOptions:
    size, border = _single(request, "size"), _single(request, "border")
    if border is not None and border.lower() not in _SWITCH:
        raise bad_request("border", expected="true or false", got=border[:80])
    if size and not (re.fullmatch("[0-9]{1,9}", size) and 1 <= int(size) <= SIZE_MAX):
        raise bad_request("size", expected=f"a whole number from 1 to {SIZE_MAX}", got=size[:80])
    return CopyOptions(
        size=int(size) if size else None, border=border is not None and _SWITCH[border.lower()]
    )


def _single(request: web.Request, name: str) -> str | None:
    values = request.query.getall(name, ())
    if len(set(values)) > 1:
        raise bad_request(name, expected="one value", got=len(values))
    return values[0] if values else None
