"""Finds the registered image of which an upload is an edited copy.

Candidates are selected by perceptual hash, and then confirmed by comparing pixels.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from ....media.matching.best_match import NOMINATED_MAX
from ....media.matching.comparison import Comparison, compare_file
from ....media.pixels.pixel_hashing import Pixels
from ....media.pixels.query_transforms import QueryHash
from ....media.verdict.registry_search import Candidate, VisualSearch, compare_nominated
from ...index.hamming_scan import HashQuery
from ..base.chain_snapshot import ChainSnapshot
from ..views.image_registrations import older_matches, search_perceptual_hashes
from .server_config_and_context import ApiContext


async def search_near_duplicates(
    context: ApiContext, pixels: Pixels, readings: Sequence[QueryHash]
) -> VisualSearch:
    """Search for registered images of which an uploaded image may be an edited copy.

    Candidates are found by the perceptual hashes of the upload's mirrored, rotated and trimmed forms. Their
    pixels are then compared with the upload's.
    """
    if not readings:
        return VisualSearch()
    nominated, scanned = await context.reader.view(lambda snapshot: _nominate(snapshot, readings))

    async def examine(item: Candidate) -> Candidate:
        comparison = await compare_registered(
            context, pixels, file_hash=item.file_hash, pixel_hash=item.pixel_hash
        )
        return replace(item, comparison=comparison)

    return await compare_nominated(nominated, examine, images=scanned)


async def compare_registered(
    context: ApiContext, pixels: Pixels, *, file_hash: bytes, pixel_hash: bytes
) -> Comparison | None:
    """Compare an uploaded image's `pixels` with the registered image that has these hashes.

    If this node cannot use the registered file itself, it uses the small copy that the image's author may
    have uploaded for this purpose. Returns None if it has neither.
    """
    data = await context.file_to_compare(file_hash)

    def work() -> Comparison | None:
        comparison = compare_file(pixels, data, file_hash=file_hash, pixel_hash=pixel_hash)
        if comparison is None and context.references is not None:
            return context.references.compare(pixels, file_hash)
        return comparison

    return await context.uploads.work(work)


def _nominate(snapshot: ChainSnapshot, readings: Sequence[QueryHash]) -> tuple[list[Candidate], int]:
    """Select registered images that may be the original of an uploaded image, so that their pixels can be compared.

    `readings` are the perceptual hashes of the upload and of its mirrored, rotated and trimmed versions.
    Among the images with a similar hash, both the closest and the oldest are selected, except those that this
    node has pruned. Returns these candidates and the number of registered hashes searched.
    """
    wanted = [HashQuery(look=item.look, max_distance=item.match_distance) for item in readings]
    nearest, scanned, _ = search_perceptual_hashes(snapshot, wanted, limit=NOMINATED_MAX)
    candidates = []
    for near in (*nearest, *older_matches(snapshot, wanted, nearest, limit=NOMINATED_MAX)):
        batch = snapshot.batches.open(snapshot.chain, near.place.place)
        if batch is not None:
            record, reading = batch.records[near.place.record], readings[near.wanted]
            candidates.append(
                Candidate(
                    height=near.place.height,
                    distance=near.distance,
                    change=reading.change.value,
                    threshold=reading.match_distance,
                    pixel_hash=record.pixel_hash,
                    file_hash=record.file_hash,
                )
            )
    return candidates, scanned
