"""Definitions from earlier releases that facechain itself no longer uses.

The module `facechain.moves` keeps their old import paths working.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from facechain.consensus.payloads import ImageBatch
from facechain.consensus.state import StageEntry
from facechain.node.chain.relayed_statements import Relayed
from facechain.node.index.chain_index import Place
from facechain.node.store.schema import Table

if TYPE_CHECKING:
    from aiohttp import web

    from facechain.consensus.audit.not_found_reliability import Search
    from facechain.consensus.chain import HeaderNode
    from facechain.media.pixels.pixel_hashing import Pixels
    from facechain.media.watermark import DecodedWatermark
    from facechain.node.api.base.chain_snapshot import ChainSnapshot
    from facechain.node.api.base.image_file_storage import ImageFileStore
    from facechain.node.api.handlers.detection import Upload
    from facechain.node.api.handlers.server_config_and_context import ApiContext

LOOKS_SCANNED_MAX: Final = 2_000_000
"""No longer used; kept so that code which imports it still works.

In release 0.2.0, it limited the number of perceptual hashes compared in one search for similar images.
"""
IMAGE_PREVIEW_BYTES_MAX: Final = 512 << 10
"""No longer used; kept so that code which imports it still works.

In earlier releases, the explorer showed no preview of an uploaded image that had more bytes than this.
"""
Entry: TypeAlias = tuple[bytes, StageEntry]
OnRelayed = Callable[[Sequence[Relayed]], None]
"""A callback for statements from peers that had to wait for another statement, and have now been tried again.

It receives each statement with the reason for its rejection, or with None if the mempool accepted it.
"""
BATCHES_COUNTED_MAX: Final = 10_000
"""Unused, since all batches of a model are counted. It is kept for code written for earlier releases."""
BATCHES_SEARCHED_MAX: Final = 20
FACES_TRIED_MAX: Final = 64
"""Maximum number of images examined in each batch when choosing the newest images for the home page."""


def read_fingerprints(value: object) -> tuple[bytes, ...]:
    """Return the visual fingerprints in a client's base64 ISCC (International Standard Content Code).

    An ISCC can combine several kinds of fingerprint. Only those of the kind "Image-Code" are returned,
    without the header that names their kind.
    """
    from facechain.media.marks.iscc_parser import read_image_codes
    from facechain.node.api.handlers.parse_fingerprints_and_watermarks import read_iscc

    return read_image_codes(b"".join(read_iscc(value)))


async def find_watermark(context: ApiContext, data: bytes) -> DecodedWatermark | None:
    """Decode an uploaded image file and return its invisible watermark, or None if it has none.

    Only a few uploads are decoded at a time, so the call may have to wait for its turn.
    """
    return await context.uploads.run(data, _read)


def read_watermark(data: bytes, pixels: Pixels) -> DecodedWatermark | None:
    """Return the invisible watermark in the image file `data`, whose decoded image is `pixels`, or None.

    If the file's metadata rotates the image for display, both orientations are tried. This call is slow, so
    run it in a thread.
    """
    from facechain.media.watermark.reading import read, read_in_file

    return read_in_file(data, pixels, read)


def _read(data: bytes) -> DecodedWatermark | None:
    from facechain.media.pixels.pixel_hashing import ImageRejected, decode_as_displayed, decode_image

    pixels: Pixels | None
    try:
        pixels = decode_image(data)
    except ImageRejected:
        pixels = decode_as_displayed(data)
    return None if pixels is None else read_watermark(data, pixels)


def examine(data: bytes) -> Upload:
    """Decode an uploaded file, and return its hashes, size and thumbnail.

    A file that is not a readable image raises no error. Its result has only the file hash and the reason.
    """
    from facechain.media.pixels.pixel_hashing import ImageRejected
    from facechain.media.verdict.examine_image import examine_image
    from facechain.node.api.handlers.detection import Upload
    from facechain.node.explorer.audit_result import data_url

    try:
        image = examine_image(data, "image")
    except ImageRejected as error:
        return Upload.undecoded(data, error.diagnostics())
    return replace(Upload.of(image, data_url), readings=image.readings())


def newest_faces(snapshot: ChainSnapshot, objects: ImageFileStore | None) -> list[dict[str, Any]]:
    """Return the template values for the newest public images.

    An image is left out if it was withdrawn or its author's key is compromised.
    """
    from facechain.node.api.base.limits import NEWEST_FACES

    return list(islice(_verified_faces(snapshot, objects), NEWEST_FACES))


def _verified_faces(snapshot: ChainSnapshot, objects: ImageFileStore | None) -> Iterator[dict[str, Any]]:
    from facechain.node.explorer.image_grid import face_view, verified_indexes
    from facechain.node.explorer.revocation_status import ImageStatuses

    standings = ImageStatuses(snapshot)
    for key, _ in snapshot.chain.reader.scan(Table.LOOKS, reverse=True, limit=BATCHES_SEARCHED_MAX):
        opened = snapshot.batches.open(snapshot.chain, Place.decode(key))
        if opened is not None:
            numbers = range(min(len(opened.records), FACES_TRIED_MAX))
            yield from (
                face_view(opened, number, objects) for number in verified_indexes(numbers, opened, standings)
            )


async def uploaded_image(request: web.Request) -> bytes:
    """Return the file uploaded in the form's `image` field. Raises `ApiProblem` 400 if there is none."""
    from facechain.node.api.base.error_responses import ApiProblem
    from facechain.node.explorer.page_helpers import uploaded_files

    data = (await uploaded_files(request)).get("image")
    if not data:
        raise ApiProblem(
            400, "bad-request", "no image was sent; choose one and try again", expected="a file", got="none"
        )
    return data


def is_ancestor(node: HeaderNode, of: HeaderNode) -> bool:
    """Return whether the block `node` is the block `of` or one of its ancestors.

    For blocks on the active chain, `BlockTree.is_ancestor` is faster.
    """
    item: HeaderNode | None = of
    while item is not None and item.height > node.height:
        item = item.parent
    return item is not None and item.hash == node.hash


def audit(snapshot: ChainSnapshot, upload: Upload, asked: Search | None = None) -> dict[str, Any]:
    """Look up an uploaded image by its hashes alone, and return the template values for the result page.

    No pixels are compared, so a similar registered image is never confirmed as the original. The explorer now
    uses `check_upload` instead.
    """
    from facechain.consensus.audit.evidence_verification import Subject
    from facechain.media.verdict.registry_search import Candidate, Lookup
    from facechain.node.api.base.image_not_found_response import search_in
    from facechain.node.api.base.limits import CLAIMS_MAX
    from facechain.node.api.handlers.detection import judge_hashes
    from facechain.node.api.views.image_registrations import load_claim, search_perceptual_hashes
    from facechain.node.explorer.audit_result import audit_view
    from facechain.node.index.hamming_scan import HashQuery
    from facechain.node.proofs.local_audit import judge_places

    judgement = judge_hashes(
        snapshot, Subject(pixel_hash=upload.pixel_hash, file_hash=upload.file_hash), asked
    )
    wanted = [HashQuery(look=item.phash, max_distance=item.match_distance) for item in upload.readings]
    nearest = [] if judgement.claims or not wanted else search_perceptual_hashes(snapshot, wanted, limit=1)[0]
    if not nearest or (claim := load_claim(snapshot, nearest[0].place)) is None:
        return audit_view(snapshot, upload, Lookup(judgement=judgement))
    near, reading = nearest[0], upload.readings[nearest[0].wanted]
    match = Candidate(
        pixel_hash=claim.record.pixel_hash,
        file_hash=claim.record.file_hash,
        distance=near.distance,
        threshold=reading.match_distance,
        change=reading.change.value,
    )
    judgement, _ = judge_places(
        snapshot.chain,
        snapshot.chain.claims_of_pixels(match.pixel_hash, limit=CLAIMS_MAX),
        Subject(),
        distance=near.distance,
        change=match.change,
        search=search_in(snapshot, asked),
    )
    return audit_view(snapshot, upload, Lookup(judgement=judgement, match=match))


def pooled_batch_holds(payload: bytes, digest: bytes) -> bool:
    """Return whether the encoded image batch `payload` registers the file whose hash is `digest`."""
    return digest in ImageBatch.decode(payload).records.file_hashes()
