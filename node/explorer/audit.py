"""The audit of one uploaded image against this node's chain: by its pixels, by its bytes, then by its look.

Owns what the audit page shows; the judgement is that of `consensus.audit.judgement`. It trusts this node's own chain; a proof
that anybody can check elsewhere is what `/v1/evidence` hands out.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

from ...consensus.audit.judgement import Judgement
from ...consensus.audit.proofs import Subject
from ...consensus.audit.search import Search
from ...media.pixels.image import (
    ImageRejected,
    Pixels,
    decode_for_look,
    decode_image,
    file_hash,
    pixel_hash,
)
from ...media.pixels.perceptual import perceptual_hash
from ...media.pixels.query_transforms import Reading, look_as_shown, read_again
from ..api.base.limits import (
    CLAIMS_MAX,
    LOOK_BITS,
    LOOK_MATCH_DISTANCE,
    LOOK_PAIRS_MEASURED,
)
from ..api.base.searching import judge_missing, search_in
from ..api.base.snapshot import Snapshot
from ..api.views.images import claim_view, near_looks, nearest_looks
from ..api.views.standing import reasons_view
from ..blocks.index import RecordPlace
from ..blocks.likeness import Wanted
from ..proofs.judgement import judge_places
from .thumbnails import small_copy

NEAREST_SHOWN: Final = 3
DROPPED: Final = "it dropped the records of that block"


class Verdict(StrEnum):
    """What an audit says."""

    VERIFIED = "verified"
    ALTERED = "altered"
    WITHDRAWN = "withdrawn"
    DISPUTED = "disputed"
    NOT_FOUND = "not-found"
    CANNOT_TELL = "cannot-tell"
    UNREADABLE = "unreadable"


@dataclass(frozen=True, slots=True, kw_only=True)
class Upload:
    """An uploaded file, looked at before the chain is asked."""

    file_hash: bytes
    pixel_hash: bytes | None
    """None when the file cannot be registered as it is."""
    look: bytes | None
    """None when no picture could be made of it."""
    readings: tuple[Reading, ...] = ()
    """Its looks with common changes undone."""
    width: int = 0
    height: int = 0
    rejected: str = ""
    """Why the file has no pixel hash."""
    preview: str = ""
    """A small copy as a data URL."""


def examine(data: bytes) -> Upload:
    """Hash and decode an uploaded file. Never raises on hostile bytes."""
    try:
        pixels = decode_image(data)
    except ImageRejected as error:
        other = decode_for_look(data)
        return Upload(
            readings=() if other is None else read_again(other),
            file_hash=file_hash(data),
            pixel_hash=None,
            look=None if other is None else perceptual_hash(other),
            width=0 if other is None else other.width,
            height=0 if other is None else other.height,
            rejected=error.diagnostics(),
            preview="" if other is None else _data_url(other),
        )
    return Upload(
        file_hash=file_hash(data),
        pixel_hash=pixel_hash(pixels),
        look=perceptual_hash(pixels),
        readings=read_again(pixels, shown=look_as_shown(data)),
        width=pixels.width,
        height=pixels.height,
        preview=_data_url(pixels),
    )


def _data_url(pixels: Pixels) -> str:
    made = small_copy(pixels)
    return f"data:{made.media_type};base64,{base64.b64encode(made.data).decode()}"


def audit(snapshot: Snapshot, upload: Upload, asked: Search | None = None) -> dict[str, Any]:
    """Return the verdict on an examined file, with the claims or the nearest registered images.

    `asked` says how much of the chain this node has.
    """
    chain, search = snapshot.chain, search_in(snapshot, asked)
    answer = {
        "height": snapshot.height,
        "threshold": LOOK_MATCH_DISTANCE,
        "change": "",
        "look_bits": LOOK_BITS,
        "pairs_measured": LOOK_PAIRS_MEASURED,
        "upload": upload,
        "verdict": Verdict.UNREADABLE,
        "judgement": None,
        "reasons": [],
        "matched": "",
        "claims": [],
        "nearest": [],
    }
    places: tuple[RecordPlace, ...] = ()
    matched = "pixels"
    if upload.pixel_hash is not None:
        places = chain.claims_of_pixels(upload.pixel_hash, limit=CLAIMS_MAX)
    if not places:
        places, matched = chain.claims_of_file(upload.file_hash, limit=CLAIMS_MAX), "file"
    if places:
        return answer | _registered(snapshot, upload, places, search) | {"matched": matched}
    return answer if upload.look is None else answer | _alike(snapshot, upload, upload.look, search)


def _registered(
    snapshot: Snapshot, upload: Upload, places: tuple[RecordPlace, ...], search: Search | None
) -> dict[str, Any]:
    """Return what there is to say of an image that is registered."""
    subject = Subject(pixel_hash=upload.pixel_hash, file_hash=upload.file_hash)
    unproven = None if search is None else replace(search, unproven=DROPPED)
    judgement, judged = judge_places(snapshot.chain, places, subject, search=unproven)
    first = _primary(judgement, judged)
    ordered = sorted(places, key=lambda place: place != first)
    return {**_told(judgement), "claims": [claim_view(snapshot, place) for place in ordered]}


def _alike(snapshot: Snapshot, upload: Upload, look: bytes, search: Search | None) -> dict[str, Any]:
    """Return what there is to say of an image that is not: the registered one that it is a copy of, or the nearest."""
    wanted = [Wanted(look=item.look, max_distance=item.match_distance) for item in upload.readings]
    alike = near_looks(snapshot, wanted, limit=1)[0] if wanted else []
    answer: dict[str, Any] = {}
    if alike:
        near, reading = alike[0], upload.readings[alike[0].wanted]
        found, change = [(near.distance, near.place)], reading.change.value
        answer = {"threshold": reading.match_distance, "change": change, "matched": "look"}
        judgement, _ = judge_places(
            snapshot.chain, [near.place], Subject(), distance=near.distance, change=change, search=search
        )
    else:
        found = nearest_looks(snapshot, look, max_distance=LOOK_BITS, limit=NEAREST_SHOWN)[0]
        judgement = judge_missing(snapshot, search)
    nearest = [{"distance": distance, "claim": claim_view(snapshot, place)} for distance, place in found]
    return {**answer, **_told(judgement), "nearest": nearest}


def _told(judgement: Judgement) -> dict[str, Any]:
    return {
        "verdict": Verdict(judgement.result.value),
        "judgement": judgement,
        "reasons": reasons_view(judgement.reasons),
    }


def _primary(judgement: Judgement, judged: tuple[RecordPlace, ...]) -> RecordPlace | None:
    """Return the place of the registration to tell about."""
    pairs = zip(judgement.claims, judged, strict=True)
    return next((place for claim, place in pairs if claim is judgement.primary), None)
