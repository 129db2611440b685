"""Builds the JSON for the registrations that a watermark code refers to."""

from __future__ import annotations

from itertools import islice

from ...index.chain_index import RecordPlace
from ...index.watermark_index import records_with
from ..base.chain_snapshot import ChainSnapshot
from ..base.limits import CLAIMS_MAX, WATERMARKED_BATCHES_MAX
from .blocks import JsonObject
from .images import claim_view


def watermark_view(snapshot: ChainSnapshot, code: bytes) -> JsonObject:
    """Return the JSON for the registrations that an 8-byte watermark code refers to, oldest first.

    `complete` is false if there may be more, in pruned batches or beyond the limits.
    """
    snapshot.take_time()
    batches = snapshot.commitments.batches_of(snapshot.chain, code)
    is_complete = len(batches) <= WATERMARKED_BATCHES_MAX
    places: list[RecordPlace] = []
    for place in batches[:WATERMARKED_BATCHES_MAX]:
        opened = snapshot.batches.open(snapshot.chain, place)
        if opened is None:
            is_complete = False
            continue
        places += (
            RecordPlace(place.height, place.index, record) for record in records_with(opened.records, code)
        )
    return {
        "code": code.hex(),
        "claims": [claim_view(snapshot, place) for place in islice(places, CLAIMS_MAX)],
        "complete": is_complete and len(places) <= CLAIMS_MAX,
        "height": snapshot.height,
    }
