"""Implements the C2PA Soft Binding Resolution API, with which other tools recover an image's stripped manifest.

A soft binding is a watermark or fingerprint that survives the loss of metadata. The client verifies the signature
of the returned manifest. `/matches/byReference` is not offered, so that the node never fetches a URL for a client.

Clients search by a base64 value, which is an ISCC (International Standard Content Code) fingerprint or a TrustMark
watermark. A malformed value is rejected with 400. A well-formed value that matches nothing is not an error.

Source: C2PA Soft Binding API, version 2.4.
"""

import asyncio
import base64
import binascii
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from aiohttp import web

from facechain.media.marks.iscc_parser import (
    INSTANCE_CODE,
    UNIT_HEAD_BYTES,
    is_searchable,
    read_units,
    score_of,
)
from facechain.media.marks.manifest_parser import FINGERPRINT, store_with_newest_manifest
from facechain.media.pixels.pixel_hashing import ImageRejected
from facechain.media.verdict.examine_image import AuditedImage, examine_image
from facechain.media.verdict.registry_search import list_originals, look_up
from facechain.media.watermark.trustmark_payload import TRUSTMARK, code_of_binding
from facechain.node.api.base.c2pa_manifest_index import ManifestIndex, manifest_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, bad_request, not_found, try_again
from facechain.node.api.base.http_caching import with_etag
from facechain.node.api.base.limits import (
    CLAIMS_MAX,
    FINGERPRINT_DISTANCE,
    MANIFESTS_SECONDS,
    MATCHES_DEFAULT,
    MATCHES_MAX,
    PHASH_BITS,
    SOFT_BINDING_CHARACTERS_MAX,
)
from facechain.node.api.base.parameters import query_uint, read_body, read_fields
from facechain.node.index.chain_index import RecordPlace

from .bulk_transfers import held_objects
from .detection import NodeRegistry, images_with_watermark
from .server_config_and_context import ApiContext, context_of

MANIFEST: Final = "application/c2pa"
FLAGS: Final = {"true": True, "false": False}

ALGORITHMS: Final = (FINGERPRINT, TRUSTMARK)
"""The kinds of fingerprint and watermark by which clients can search for C2PA manifests.

The names are those of the C2PA's official list of soft binding algorithms.
"""

_TRUSTMARK: Final = re.compile(r"[0-3]\*[01]{40,75}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Match:
    """A stored image that may be the original of the queried one."""

    file_hash: bytes
    score: int
    """Similarity to the query, from 0 to 100, where 100 means identical pixels."""
    pixel_hash: bytes = b""
    """The matching image's pixel hash. Empty if the match came from a search of C2PA manifests by fingerprint."""


async def get_algorithms(_request: web.Request) -> web.Response:
    """Handle `GET /v1/services/supportedAlgorithms`: list the watermark and fingerprint types that searches accept."""
    return web.json_response({"watermarks": [{"alg": TRUSTMARK}], "fingerprints": [{"alg": FINGERPRINT}]})


async def get_matches_by_binding(request: web.Request) -> web.Response:
    """Handle `GET /v1/matches/byBinding`: list the C2PA manifests that match a given watermark or fingerprint."""
    query = request.query
    return await _by_binding(request, query.get("alg", ""), query.get("value", ""))


async def post_matches_by_binding(request: web.Request) -> web.Response:
    """Handle `POST /v1/matches/byBinding`: list the C2PA manifests that match a given watermark or fingerprint.

    Unlike the GET form, this takes the watermark or fingerprint in a JSON body.
    """
    seconds = context_of(request).config.read_body_seconds
    fields = await read_fields(request, seconds, required={"alg", "value"})
    return await _by_binding(request, fields["alg"], fields["value"])


async def post_matches_by_content(request: web.Request) -> web.Response:
    """Handle `POST /v1/matches/byContent`: list the manifests of registered images that match an uploaded one."""
    context, limit = context_of(request), _limit(request)
    held_objects(request)
    check_algorithm(request.query.get("alg", FINGERPRINT))
    if not request.content_type.startswith("image/"):
        raise ApiProblem(
            415,
            "media-type",
            f"this route does not accept the Content-Type {request.content_type}; send image/*",
            expected="image/*",
        )
    data = await read_body(request, context.config.read_body_seconds)
    async with context.uploads.turn(data):
        matches = await _originals(context, data)
    best = matches[0].pixel_hash if matches else None
    hint, algorithm = request.query.get("hintValue"), request.query.get("hintAlg")
    if hint is not None and algorithm in ALGORITHMS:
        matches += await _with_binding(context, algorithm, hint)
    return await _matches_response(context, matches, limit, first=best)


async def get_manifest(request: web.Request) -> web.Response:
    """Handle `GET /v1/manifests/{manifestId}`: return the C2PA metadata of a registered image.

    The image is identified by the label (unique name) of its newest manifest. The response contains all the
    image's manifests, or only the newest with `?returnActiveManifest=true`.
    """
    context, name = context_of(request), request.match_info["manifestId"]
    objects, index = held_objects(request), await _index(context)
    is_alone = FLAGS.get(request.query.get("returnActiveManifest", "false"))
    if is_alone is None:
        raise bad_request("returnActiveManifest", expected="true or false", got=request.query_string[:80])
    digests = await context.reader.run(lambda: index.named(name))
    registered = await context.reader.view(lambda snapshot: _registered(snapshot, digests))

    def find() -> bytes | None:
        held = objects.get_each(list(registered))
        manifests = (manifest_of(data) for data in held if data is not None)
        return next((item[0] for item in manifests if item is not None), None)

    store = await context.reader.run(find)
    if store is None:
        text = "no registered image on this node has a manifest with this name"
        raise not_found("manifest-not-found", text, got=name)
    return with_etag(
        web.Response(body=store_with_newest_manifest(store) if is_alone else store, content_type=MANIFEST)
    )


async def _by_binding(request: web.Request, algorithm: object, value: object) -> web.Response:
    context, limit = context_of(request), _limit(request)
    check_algorithm(algorithm)
    if algorithm == TRUSTMARK:
        held_objects(request)
    return await _matches_response(context, await _with_binding(context, algorithm, value), limit)


def _limit(request: web.Request) -> int:
    return query_uint(request, "maxResults", MATCHES_DEFAULT, maximum=2**31, minimum=1)


async def _index(context: ApiContext) -> ManifestIndex:
    """Return the index that finds stored images by their C2PA manifests, after adding any new images to it.

    Raises `ApiProblem` 503 if that takes too long, and 404 if this node stores no images.
    """
    index = context.manifests
    if index is None:
        raise ApiProblem(404, "objects-disabled", "this node stores no images, so it has no manifests")
    try:
        async with asyncio.timeout(MANIFESTS_SECONDS):
            while not await context.reader.run(index.catch_up):
                pass
    except TimeoutError:
        raise try_again("busy", "this node is still indexing manifests; try again") from None
    return index


async def _with_binding(context: ApiContext, algorithm: object, value: object) -> list[Match]:
    """Return the images that have a given watermark or a similar fingerprint.

    `algorithm` names the kind of watermark or fingerprint, and `value` is its value in base64.
    """
    if algorithm == FINGERPRINT:
        return await _with_fingerprint(context, read_iscc(value))
    code = read_trustmark(value)
    named = [] if code is None else await images_with_watermark(context, code)
    return [Match(file_hash=item.file_hash, score=100, pixel_hash=item.pixel_hash) for item in named]


async def _with_fingerprint(context: ApiContext, units: Iterable[bytes]) -> list[Match]:
    """Return the images whose C2PA manifests contain a fingerprint equal or similar to one of `units`.

    Each unit is one component of an ISCC (International Standard Content Code).
    """
    index = await _index(context)

    def search() -> Iterator[Match]:
        for unit in units:
            header, body = unit[:UNIT_HEAD_BYTES], unit[UNIT_HEAD_BYTES:]
            most = 0 if header == INSTANCE_CODE else FINGERPRINT_DISTANCE
            for distance, digest in index.alike(body, max_distance=most, header=header):
                yield Match(file_hash=digest, score=score_of(unit, distance))

    return await context.reader.run(lambda: list(search()))


async def _originals(context: ApiContext, data: bytes) -> list[Match]:
    """Find the registered images that the uploaded file `data` equals or is an edited copy of, best match first.

    Call this only inside `UploadDecoder.turn`, which limits how many images are in memory.
    """
    try:
        image = await context.uploads.work(lambda: examine_image(data, "image"))
    except ImageRejected as error:
        raise bad_request("body", expected="an image", got=error.got) from error
    matches = await context.reader.view(lambda snapshot: _exact(snapshot, image))
    if matches or image.pixels is None:
        return matches
    registry = NodeRegistry(context, image)
    lookup = await look_up(registry)
    watermark_errors = 0.0 if lookup.watermark is None else lookup.watermark.errors
    for item in await list_originals(registry, lookup):
        errors = watermark_errors if item.distance is None else item.distance / PHASH_BITS
        score = round(100 * (1 - errors))
        matches.append(Match(file_hash=item.file_hash, score=score, pixel_hash=item.pixel_hash))
    return matches


def _exact(snapshot: ChainSnapshot, image: AuditedImage) -> list[Match]:
    """Return the registered images with the same pixel hash as `image` or, if there are none, the same file hash."""
    places: tuple[RecordPlace, ...] = ()
    if image.pixel_hash is not None:
        places = snapshot.chain.claims_of_pixels(image.pixel_hash, limit=CLAIMS_MAX)
    places = places or snapshot.chain.claims_of_file(image.file_hash, limit=CLAIMS_MAX)
    batches = ((snapshot.batches.open(snapshot.chain, place.place), place.record) for place in places)
    records = (batch.records[number] for batch, number in batches if batch is not None)  # None if pruned
    return [Match(file_hash=item.file_hash, score=100, pixel_hash=item.pixel_hash) for item in records]


def _registered(snapshot: ChainSnapshot, digests: Iterable[bytes]) -> list[bytes]:
    """Return those file hashes that are registered on the chain, oldest registration first."""
    places = {digest: snapshot.chain.claims_of_file(digest, limit=1) for digest in digests}
    return sorted((digest for digest in places if places[digest]), key=lambda digest: places[digest][0])


async def _matches_response(
    context: ApiContext, found: list[Match], limit: int, *, first: bytes | None = None
) -> web.Response:
    """Return the JSON response to a search for C2PA manifests, given the images that the search found.

    The response lists the label (unique name) of each image's manifest once, most similar image first. Images
    with the pixel hash `first` precede all others. Images that are not registered, not stored here, or
    without a manifest are left out.
    """
    objects = context.objects
    ordered = sorted(found, key=lambda match: (match.pixel_hash != first, -match.score))
    registered = await context.reader.view(
        lambda snapshot: set(_registered(snapshot, {match.file_hash for match in ordered}))
    )
    names: dict[str, int] = {}

    def read() -> None:
        for match in ordered:
            if len(names) == min(limit, MATCHES_MAX):
                return
            data = (
                next(objects.get_each([match.file_hash]))
                if objects and match.file_hash in registered
                else None
            )
            manifest = None if data is None else manifest_of(data)
            if manifest is not None:
                names.setdefault(manifest[1].id, match.score)

    await context.reader.run(read)
    matches = [{"manifestId": name, "similarityScore": score} for name, score in names.items()]
    return web.json_response({"matches": matches})


def check_algorithm(name: object) -> None:
    """Raise `ApiProblem` 400 unless `name` is a fingerprint or watermark algorithm that this node can search by."""
    if name not in ALGORITHMS:
        raise bad_request("alg", expected=" or ".join(ALGORITHMS), got=str(name)[:80])


def read_iscc(value: object) -> tuple[bytes, ...]:
    """Split a client's base64 ISCC (International Standard Content Code) into the fingerprints that it contains.

    Only the types of fingerprint that this node can search for are returned, without repeats. Each begins
    with its ISCC header, which gives its type.
    """
    units = read_units(_decode_base64(value))
    if not units:
        raise bad_request("value", expected="ISCC units of 256 bits, in base64", got=str(value)[:80])
    return tuple(filter(is_searchable, dict.fromkeys(units)))


def read_trustmark(value: object) -> bytes | None:
    """Extract facechain's 8-byte watermark code from a client's base64 reading of a TrustMark watermark.

    Returns None if the watermark was made by another tool. Raises `ApiProblem` 400 if the value is malformed.
    """
    text = _decode_base64(value).decode("ascii", errors="replace")
    if _TRUSTMARK.fullmatch(text) is None:
        raise bad_request(
            "value", expected="the schema, an asterisk and the bits, in base64", got=str(value)[:80]
        )
    return code_of_binding(text)


def _decode_base64(value: object) -> bytes:
    """Decode standard or URL-safe base64, in which `+` may have become a space. Return empty bytes if invalid."""
    if not isinstance(value, str) or len(value) > SOFT_BINDING_CHARACTERS_MAX:
        raise bad_request(
            "value",
            expected=f"base64 of at most {SOFT_BINDING_CHARACTERS_MAX} characters",
            got="a longer text or another type",
        )
    text = value.replace(" ", "+").replace("-", "+").replace("_", "/").rstrip("=")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except binascii.Error, ValueError:
        return b""
