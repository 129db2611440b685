"""Finds the registered image of which an upload is an edited copy.

Candidates are selected by perceptual hash, and then confirmed by comparing pixels.
"""

from collections.abc import Sequence
from dataclasses import replace

from facechain.media.matching.best_match import NOMINATED_MAX
from facechain.media.matching.comparison import Comparison, compare, open_reference
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.query_transforms import QueryHash
from facechain.media.verdict.cutout_search import search_cutouts
from facechain.media.verdict.registry_search import Candidate, VisualSearch, compare_nominated
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.image_registrations import older_matches, search_perceptual_hashes
from facechain.node.index.hamming_scan import HashQuery

from .server_config_and_context import ApiContext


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
