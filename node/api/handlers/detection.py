"""Checks an uploaded image against the node's own chain, for `POST /v1/detect` and the explorer.

The upload may be an edited copy of a registered image. Candidates are selected by perceptual hash, and then
confirmed by comparing pixels.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, Self

from aiohttp import web

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Judgement
from facechain.consensus.audit.not_found_reliability import Search, why_lacking_blocks
from facechain.media.matching.best_match import NOMINATED_MAX
from facechain.media.matching.comparison import Comparison, compare, open_reference
from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, file_hash
from facechain.media.pixels.query_transforms import QueryHash
from facechain.media.verdict.cutout_search import search_cutouts
from facechain.media.verdict.detect import detect_image
from facechain.media.verdict.examine_image import AuditedImage
from facechain.media.verdict.registry_search import (
    Candidate,
    VisualSearch,
    Watermark,
    compare_nominated,
    look_up,
)
from facechain.media.verdict.results import Detection
from facechain.media.verdict.signed_result import ANSWER_KEY
from facechain.media.verdict.without_pass import detection_without_pass
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import bad_request
from facechain.node.api.base.image_not_found_response import judge_missing, search_in, search_of
from facechain.node.api.base.limits import CLAIMS_MAX
from facechain.node.api.base.parameters import read_body
from facechain.node.api.views.image_registrations import older_matches, search_perceptual_hashes
from facechain.node.api.views.node_status import live_status
from facechain.node.api.views.watermarks import watermark_view
from facechain.node.index.hamming_scan import HashQuery
from facechain.node.proofs.local_audit import judge_places

from .server_config_and_context import ApiContext, context_of

DROPPED: Final = "it pruned the records of that block"


@dataclass(frozen=True, slots=True, kw_only=True)
class Upload:
    """The facts about an uploaded file that the explorer's result page shows."""

    file_hash: bytes
    pixel_hash: bytes | None
    """The hash of the image's pixels, or None if the file cannot be registered as it is."""
    phash: bytes | None
    """The image's perceptual hash; None if the file was not decoded."""
    readings: tuple[QueryHash, ...] = ()
    """Perceptual hashes of variants of the image: mirrored, rotated or trimmed."""
    width: int = 0
    height: int = 0
    rejected: str = ""
    """Why the uploaded file cannot be registered and so has no pixel hash. Empty if it has one."""
    preview: str = ""
    """A thumbnail of the image, as a data URL."""
    is_lossy: bool = False
    """Whether another decoder may get other pixels from the file."""

    @classmethod
    def of(cls, image: AuditedImage, preview: Callable[[Pixels], str] | None = None) -> Self:
        """Collect the hashes and size of an uploaded image, for display on the result page.

        `preview`, if given, makes the thumbnail. That is slow, so call this in a worker thread.
        """
        pixels = image.pixels
        return cls(
            file_hash=image.file_hash,
            pixel_hash=image.pixel_hash,
            phash=image.phash,
            width=0 if pixels is None else pixels.width,
            height=0 if pixels is None else pixels.height,
            rejected=image.note or "",
            preview="" if pixels is None or preview is None else preview(pixels),
            is_lossy=image.is_lossy,
        )

    @classmethod
    def undecoded(cls, data: bytes, why: str) -> Self:
        """Describe an uploaded file that was not decoded as an image, for the reason `why`."""
        return cls(file_hash=file_hash(data), pixel_hash=None, phash=None, rejected=why)


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedUpload:
    """An uploaded file, together with the result of checking whether it is marked or registered as AI-generated."""

    upload: Upload
    detection: Detection


async def post_detect(request: web.Request) -> web.Response:
    """Answer whether the image in the body is marked or registered as AI-generated."""
    context = context_of(request)
    data = await read_body(request, context.config.read_body_seconds)
    checked = await check_upload(context, data)
    signed = await signed_result(context, checked.detection, checked.upload.file_hash)
    return web.json_response(checked.detection.as_json() | {ANSWER_KEY: signed})


async def signed_result(context: ApiContext, detection: Detection, digest: bytes) -> dict[str, Any]:
    """Return this node's verdict on the uploaded file with the SHA-256 `digest`, as a signed JSON object."""
    height = await context.reader.view(lambda snapshot: snapshot.height)
    sign = partial(
        context.config.result_signer.sign,
        software=f"facechain/{context.node.status().version}",
        network_id=context.node.chain.network_id,
        height=height,
    )
    return await context.reader.run(partial(sign, detection, digest))


async def check_upload(
    context: ApiContext, data: bytes, *, preview: Callable[[Pixels], str] | None = None
) -> CheckedUpload:
    """Check whether an uploaded image is marked as AI-generated, or registered on this node's chain.

    `preview`, if given, is called to make a thumbnail of the image for the result.

    Raises:
        ApiProblem: 400 if the file cannot be read, 503 if too many uploads are queued.
    """
    work = context.uploads.work
    async with context.uploads.turn(data):
        # This comes before the search, so that the evidence is at least as new as the status.
        lacks_blocks = why_lacking_blocks(live_status(context.node)) is not None
        try:
            detection, image = await detect_image(
                data,
                lambda image: look_up(NodeRegistry(context, image), always_read_watermark=True),
                work,
                trust=context.config.trust_lists,
            )
        except ImageRejected as error:
            raise bad_request("image", expected=error.expected, got=error.got) from error
        if isinstance(image, ImageRejected):
            upload = await work(partial(Upload.undecoded, data, image.diagnostics()))
        else:
            upload = await work(partial(Upload.of, image, preview))
    if lacks_blocks:
        detection = detection_without_pass(detection)
    return CheckedUpload(upload=upload, detection=detection)


async def images_with_watermark(context: ApiContext, code: bytes) -> list[Candidate]:
    """Return the registered images that an 8-byte watermark code refers to, except those in pruned blocks."""
    named = await context.reader.view(lambda snapshot: watermark_view(snapshot, code))
    return [
        Candidate(pixel_hash=bytes.fromhex(item["pixel_hash"]), file_hash=bytes.fromhex(item["file_hash"]))
        for item in named["claims"]
        if not item["pruned"]
    ]


def judge_hashes(snapshot: ChainSnapshot, subject: Subject, asked: Search | None) -> Judgement:
    """Look up an image on the chain by its exact hashes, and return the audit verdict on its registrations.

    The image's pixel hash is tried first, and then its file hash. The argument `asked` says how up to date
    this node is. If the image is not found, it determines whether the verdict is "not found" or "cannot
    tell".
    """
    chain, search = snapshot.chain, search_in(snapshot, asked)
    places = (
        () if subject.pixel_hash is None else chain.claims_of_pixels(subject.pixel_hash, limit=CLAIMS_MAX)
    )
    if not places and subject.file_hash is not None:
        places = chain.claims_of_file(subject.file_hash, limit=CLAIMS_MAX)
        # The file may have been registered with a decoder that produced slightly different pixels.
        subject = Subject(file_hash=subject.file_hash)
    if not places:
        return judge_missing(snapshot, search)
    unproven = None if search is None else replace(search, unproven=DROPPED)
    return snapshot.text.judgement(judge_places(chain, places, subject, search=unproven)[0])


@dataclass(frozen=True, slots=True)
class NodeRegistry:
    """Lets image detection search this node's own chain and stored files for one uploaded image.

    It implements `media.verdict.registry_search.Registry`. Use it only inside `UploadDecoder.turn`, which limits how
    many images are in memory.
    """

    context: ApiContext
    image: AuditedImage
    network_id: None = None

    async def judge_exact(self) -> Judgement:
        return await self._judge(self.image.subject)

    async def judge_original(self, candidate: Candidate) -> Judgement:
        return await self._judge(Subject(pixel_hash=candidate.pixel_hash, file_hash=candidate.file_hash))

    async def read_watermark(self) -> Watermark | None:
        return await self.context.uploads.work(self.image.read_watermark)

    async def named_by(self, code: bytes) -> list[Candidate]:
        return await images_with_watermark(self.context, code)

    async def search_visually(self) -> VisualSearch:
        if self.image.pixels is None:
            return VisualSearch()
        readings = await self.context.uploads.work(self.image.readings)
        return await search_near_duplicates(self.context, self.image.pixels, readings)

    async def compare(self, candidate: Candidate) -> Comparison | None:
        if self.image.pixels is None:
            return None
        return await compare_registered(
            self.context, self.image.pixels, file_hash=candidate.file_hash, pixel_hash=candidate.pixel_hash
        )

    async def has_manifest_of(self, candidate: Candidate) -> bool:
        data = await self.context.file_to_compare(candidate.file_hash)
        return await self.context.uploads.work(lambda: self.image.has_manifest_of(data, candidate.file_hash))

    async def _judge(self, subject: Subject) -> Judgement:
        asked = search_of(self.context.node)
        return await self.context.reader.view(lambda snapshot: judge_hashes(snapshot, subject, asked))


async def search_near_duplicates(
    context: ApiContext, pixels: Pixels, readings: Sequence[QueryHash]
) -> VisualSearch:
    """Search for registered images of which an uploaded image may be an edited copy.

    Candidates are found by the perceptual hashes of the upload's mirrored, rotated and trimmed forms. Their
    pixels are then compared with the upload's. Its cutouts, such as a round avatar, are searched for next.
    """
    if not readings:
        return VisualSearch()
    nominated, scanned = await context.reader.view(
        lambda snapshot: _nominate(snapshot, readings, NOMINATED_MAX)
    )

    async def examine(item: Candidate) -> Candidate:
        comparison = await compare_registered(
            context, pixels, file_hash=item.file_hash, pixel_hash=item.pixel_hash
        )
        return replace(item, comparison=comparison)

    return await _with_cutouts(
        context, pixels, await compare_nominated(list(nominated), examine, images=scanned)
    )


async def _with_cutouts(context: ApiContext, pixels: Pixels, whole: VisualSearch) -> VisualSearch:
    from facechain.media.matching.cutout_comparison import compare_cutout  # noqa: PLC0415 - loads OpenCV
    from facechain.media.matching.cutouts import find_cutouts  # noqa: PLC0415

    cutouts = await context.uploads.work(lambda: find_cutouts(pixels))

    async def nominate(hashes: Sequence[QueryHash], limit: int) -> dict[Candidate, QueryHash]:
        return await context.reader.view(lambda snapshot: _nominate(snapshot, hashes, limit)[0])

    async def examine(item: Candidate, query: QueryHash) -> Candidate | None:
        original = await _original(context, file_hash=item.file_hash, pixel_hash=item.pixel_hash)
        if original is None:
            return None
        comparison = await context.uploads.work(lambda: compare_cutout(pixels, cutouts[query], original))
        return replace(item, comparison=comparison)

    return await search_cutouts(whole, list(cutouts), nominate, examine)


async def compare_registered(
    context: ApiContext, pixels: Pixels, *, file_hash: bytes, pixel_hash: bytes
) -> Comparison | None:
    """Compare an uploaded image's `pixels` with the registered image that has these hashes.

    If this node can neither get nor regenerate that image, it uses the small copy that the image's author may
    have uploaded for this purpose. Returns None if there is none.
    """
    original = await _original(context, file_hash=file_hash, pixel_hash=pixel_hash)

    def work() -> Comparison | None:
        if original is not None:
            return compare(pixels, original)
        return None if context.references is None else context.references.compare(pixels, file_hash)

    return await context.uploads.work(work)


async def _original(context: ApiContext, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
    """Return a registered image's pixels: from the stored file, the built-in generator, or a peer's file.

    The queue of uploads limits this use of the generator. The explorer's rate limit does not apply, so that its
    visitors cannot change a verdict.
    """

    def regenerate() -> Pixels | None:
        objects = context.objects
        if objects is None or objects.portraits is None or objects.holds(file_hash):
            return None
        return objects.portraits.to_compare(file_hash=file_hash, pixel_hash=pixel_hash)

    if (pixels := await context.uploads.work(regenerate)) is not None:
        return pixels
    if (data := await context.file_to_compare(file_hash)) is None:
        return None
    return await context.uploads.work(
        lambda: open_reference(data, file_hash=file_hash, pixel_hash=pixel_hash)
    )


def _nominate(
    snapshot: ChainSnapshot, readings: Sequence[QueryHash], limit: int
) -> tuple[dict[Candidate, QueryHash], int]:
    """Select registered images that may be the original of an uploaded image, so that their pixels can be compared.

    `readings` are the perceptual hashes of the upload and of its mirrored, rotated and trimmed versions.
    Among the images with a similar hash, both the closest and the oldest are selected, except those that this
    node has pruned. Returns these candidates, each with the hash that found it, and the number of hashes searched.
    """
    wanted = [HashQuery(phash=item.phash, max_distance=item.match_distance) for item in readings]
    nearest, scanned, _ = search_perceptual_hashes(snapshot, wanted, limit=limit)
    candidates = {}
    for near in (*nearest, *older_matches(snapshot, wanted, nearest, limit=limit)):
        batch = snapshot.batches.open(snapshot.chain, near.place.place)
        if batch is not None:
            record, reading = batch.records[near.place.record], readings[near.wanted]
            candidate = Candidate(
                height=near.place.height,
                distance=near.distance,
                change=reading.change.value,
                threshold=reading.match_distance,
                pixel_hash=record.pixel_hash,
                file_hash=record.file_hash,
            )
            candidates[candidate] = reading
    return candidates, scanned
