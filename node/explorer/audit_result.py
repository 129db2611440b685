"""Prepares the data that the explorer shows after checking whether an uploaded image is registered.

The search itself is done by `media.verdict.registry_search`.
"""

import base64
from enum import StrEnum
from typing import Any, Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.judgement import Judgement
from facechain.consensus.audit.model_terms import registered_terms
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.verdict.registry_search import Lookup
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import CLAIMS_MAX, PHASH_BITS, PHASH_MATCH_DISTANCE
from facechain.node.api.handlers.detection import Upload
from facechain.node.api.views.image_registrations import claim_view, search_perceptual_hashes
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.index.hamming_scan import HashQuery

from .thumbnails import small_copy

NEAREST_SHOWN: Final = 3

Verdict = StrEnum("Verdict", {**{item.name: item.value for item in Result}, "UNREADABLE": "unreadable"})  # type: ignore[misc]
"""The outcomes that the explorer can show for an uploaded image, as values of the HTML attribute `data-verdict`.

They are the results of an audit, plus `unreadable` for a file that cannot be decoded as an image.
"""


def data_url(pixels: Pixels) -> str:
    """Return a thumbnail of an image as a `data:` URL that a page can embed."""
    made = small_copy(pixels)
    return f"data:{made.media_type};base64,{base64.b64encode(made.data).decode()}"


def audit_view(snapshot: ChainSnapshot, upload: Upload, lookup: Lookup | None) -> dict[str, Any]:
    """Return the template values for the page section that says whether an uploaded image is registered.

    `lookup` is the result of searching the chain for the image, or None if the file could not be decoded.
    """
    view = {
        "height": snapshot.height,
        "threshold": PHASH_MATCH_DISTANCE,
        "change": "",
        "phash_bits": PHASH_BITS,
        "upload": upload,
        "verdict": Verdict("unreadable"),
        "judgement": None,
        "reasons": [],
        "terms": None,
        "matched": "",
        "match": None,
        "claims": [],
        "nearest": [],
    }
    if lookup is None or upload.phash is None:
        return view
    judgement, match = lookup.judgement, lookup.match
    view |= {"verdict": Verdict(judgement.result.value), "judgement": judgement, "match": match}
    view |= {"reasons": reasons_view(judgement.reasons)}
    if judgement.primary is not None and judgement.primary.provenance is not None:
        view["terms"] = registered_terms(judgement.primary.provenance)
    claims = _claims(snapshot, judgement)
    if match is not None:
        view |= {"matched": "look", "change": match.change, "threshold": match.threshold}
        return view | {"nearest": [{"distance": match.distance, "claim": claims[0]}]}
    if claims:
        is_by_pixels = upload.pixel_hash is not None and claims[0]["pixel_hash"] == upload.pixel_hash.hex()
        return view | {"matched": "pixels" if is_by_pixels else "file", "claims": claims}
    wanted = [HashQuery(phash=upload.phash, max_distance=PHASH_BITS)]
    matches, _, _ = search_perceptual_hashes(snapshot, wanted, limit=NEAREST_SHOWN)
    nearest = [{"distance": near.distance, "claim": claim_view(snapshot, near.place)} for near in matches]
    return view | {"nearest": nearest}


def _claims(snapshot: ChainSnapshot, judgement: Judgement) -> list[dict[str, Any]]:
    """Return the JSON for all registrations of the image that an upload matched.

    The registration on which the verdict `judgement` is based comes first.
    """
    first = None if judgement.primary is None else judgement.primary.provenance
    if first is None:
        return []
    places = snapshot.chain.claims_of_pixels(first.record.pixel_hash, limit=CLAIMS_MAX)
    claims = [claim_view(snapshot, place) for place in places]
    return sorted(claims, key=lambda claim: claim.get("batch") != first.batch.hex())
