"""Finds the registered original of a copied image, by a perceptual hash search on a node.

The node only suggests candidates. Each file that it sends is checked against the registered hashes and
compared locally. A public portrait without a file is regenerated.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError
from facechain.client.submitting.lookups.batch_parts import published_seed
from facechain.consensus.audit.extract_provenance import Provenance, erased_by, read_provenance
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.matching.best_match import NOMINATED_MAX
from facechain.media.matching.comparison import Comparison, compare, compare_file, open_reference
from facechain.media.pixels import pixel_hashing
from facechain.media.pixels.perceptual_hashing import hamming, perceptual_hash
from facechain.media.portraits.recipe import CannotRegenerate, checked_seed, names_portraits, portrait_recipe
from facechain.media.verdict.cutout_search import search_cutouts
from facechain.media.verdict.registry_search import Candidate, VisualSearch, compare_nominated
from facechain.node.base.bounded_dict import put_bounded
from facechain.system.processes import process_wide_lock

from .registration_evidence import CLAIMS_MAX

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import PerceptualMatch, PerceptualSearch
    from facechain.client.base.low_level_client import NodeApi
    from facechain.media.pixels.pixel_hashing import Pixels
    from facechain.media.pixels.query_transforms import QueryHash

    from .image_reading import AuditedImage

SEEDS_KEPT: Final = 1_024
_SEEDS: Final[dict[bytes, bytes]] = {}
"""Public seeds by their hashes. A seed comes with all the records of its batch, which can take a megabyte."""
_SEEDS_LOCK: Final = process_wide_lock()


async def search_near_duplicates(client: NodeApi, image: AuditedImage) -> VisualSearch:
    """Search for a registered image that looks like `image`.

    The node suggests images with a similar perceptual hash. Their files are downloaded and compared locally.
    """
    readings = {reading.phash: reading for reading in reversed(await in_thread(image.readings))}
    if not readings:
        return VisualSearch()
    asked = [(reading.phash, reading.match_distance) for reading in reversed(readings.values())]
    # A request has one distance for all hashes but the first, so the hash of the displayed orientation needs
    # its own.
    alone = [item for item in asked[1:] if item[0] == image.shown]
    found = await client.search_looks([item for item in asked if item not in alone], limit=NOMINATED_MAX)
    for item in alone:
        found = found.joined(await client.search_looks([item], limit=NOMINATED_MAX))

    nominated = _nominated(found, readings)

    async def examine(item: Candidate) -> Candidate | None:
        compare_with = None if image.pixels is None else partial(compare, image.pixels)
        return await _examine(client, compare_with, nominated[item], item)

    whole = await compare_nominated(
        list(nominated), examine, images=found.scanned, is_complete=found.is_complete
    )
    return whole if image.pixels is None else await _with_cutouts(client, image.pixels, whole)


async def _with_cutouts(client: NodeApi, pixels: Pixels, whole: VisualSearch) -> VisualSearch:
    from facechain.media.matching.cutout_comparison import compare_cutout
    from facechain.media.matching.cutouts import find_cutouts

    cutouts = await in_thread(find_cutouts, pixels)
    files: dict[bytes, bytes] = {}

    async def nominate(hashes: Sequence[QueryHash], limit: int) -> dict[Candidate, QueryHash]:
        found = await client.search_looks([(item.phash, item.match_distance) for item in hashes], limit=limit)
        nominated = _nominated(found, {item.phash: item for item in hashes})
        # Without a match all of the nearest are compared, and a request costs more than a comparison.
        if whole.best is None and len(nearest := [item.file_hash for item in nominated][:limit]) > 1:
            files.update(zip(nearest, await client.image_objects(nearest), strict=False))
        return nominated

    async def examine(item: Candidate, query: QueryHash) -> Candidate | None:
        compare_with = partial(compare_cutout, pixels, cutouts[query])
        return await _examine(client, compare_with, query, item, files.pop(item.file_hash, None))

    return await search_cutouts(whole, list(cutouts), nominate, examine)


async def compare_registered(
    client: NodeApi, pixels: Pixels, *, file_hash: bytes, pixel_hash: bytes
) -> Comparison | None:
    """Download the registered image with these hashes, and return the result of comparing `pixels` with it visually.

    Return None if the node does not send a file that has these hashes, and the image cannot be regenerated.
    """
    data = await client.image_object(file_hash)
    if data is None:
        original = await regenerate_original(client, file_hash=file_hash, pixel_hash=pixel_hash)
        return None if original is None else await in_thread(compare, pixels, original)
    return await in_thread(compare_file, pixels, data, file_hash=file_hash, pixel_hash=pixel_hash)


def _nominated(found: PerceptualSearch, asked: Mapping[bytes, QueryHash]) -> dict[Candidate, QueryHash]:
    """Return the node's suggestions that answer one of the hashes `asked`, each with that hash."""
    return {
        _candidate(match, query): query
        for match in found.matches
        if match.phash and (query := asked.get(match.phash)) and match.distance <= query.match_distance
    }


def _candidate(match: PerceptualMatch, reading: QueryHash) -> Candidate:
    """Describe a registered image that a node found for the perceptual hash `reading`, without checking it."""
    return Candidate(
        distance=match.distance,
        pixel_hash=match.pixel_hash,
        file_hash=match.file_hash,
        change=reading.change.value,
        threshold=reading.match_distance,
        height=match.height,
    )


async def _examine(
    client: NodeApi,
    compare_with: Callable[[Pixels], Comparison | None] | None,
    reading: QueryHash,
    item: Candidate,
    data: bytes | None = None,
) -> Candidate | None:
    """Check a node's suggestion that the checked image is a copy of `item`, and add the comparison to it.

    `data` is the registered file, if it was already downloaded. Return None if that file does not have the
    registered hashes, or if the two images' perceptual hashes are too far apart.
    """
    hashes = {"file_hash": item.file_hash, "pixel_hash": item.pixel_hash}
    data = data or await client.image_object(item.file_hash)
    regenerated = await regenerate_original(client, **hashes) if data is None else None
    if data is None and regenerated is None:
        return item

    def work() -> Candidate | None:
        reference = regenerated if data is None else open_reference(data, **hashes)
        if (
            reference is None
            or (distance := hamming(reading.phash, perceptual_hash(reference))) > reading.match_distance
        ):
            return None
        comparison = None if compare_with is None else compare_with(reference)
        return replace(item, distance=distance, recomputed=True, comparison=comparison)

    return await in_thread(work)


async def regenerate_original(client: NodeApi, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
    """Return the pixels of the public portrait with these hashes, or None if they cannot be regenerated.

    The node's evidence only says which seed to try, so it is not verified here. The result counts only if it has the
    pixel hash that was asked for. A withdrawn or erased portrait is not regenerated, just as nodes do not serve
    its file.
    """
    claims = await _registrations(client, file_hash)
    if (
        not claims
        or claims[0].retracted_height
        or claims[0].record_retractions
        or erased_by(claims[0], claims)
    ):
        return None
    for claim in claims:
        is_own = (claim.author, claim.record.pixel_hash) == (claims[0].author, pixel_hash)
        if is_own and claim.publication is Publication.PUBLISHED and names_portraits(claim):
            with suppress(CannotRegenerate, NotFoundError, ConsensusError):
                pixels = await in_thread(_render, claim, await _seed(client, claim))
                if pixel_hashing.pixel_hash(pixels) == pixel_hash:
                    return pixels
    return None


async def _registrations(client: NodeApi, digest: bytes) -> list[Provenance]:
    """Return the registrations of a file, oldest first, up to the first for which the node has no evidence."""
    found: list[Provenance] = []
    with suppress(NotFoundError, ConsensusError, ValueError, IndexError):  # the evidence may be malformed
        count = min(await client.claims(digest), CLAIMS_MAX)
        while len(found) < count:
            found.append(read_provenance(Evidence.decode(await client.evidence(digest, len(found)))))
    return found


async def _seed(client: NodeApi, claim: Provenance) -> bytes:
    commitment = claim.header.seed_commitment
    seed = _SEEDS.get(commitment) or checked_seed(claim, await published_seed(client, claim.batch))
    with _SEEDS_LOCK:
        put_bounded(_SEEDS, commitment, seed, SEEDS_KEPT)
    return seed


def _render(claim: Provenance, seed: bytes) -> Pixels:
    from facechain.media.regeneration import render_portrait

    return render_portrait(portrait_recipe(claim, seed), claim.record.generator_index)
