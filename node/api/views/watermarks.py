"""Builds the JSON for the registrations that a watermark code refers to."""

from __future__ import annotations

from itertools import islice

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import CLAIMS_MAX, WATERMARKED_BATCHES_MAX
from facechain.node.index.chain_index import RecordPlace
from facechain.node.index.watermark_index import records_with

from .blocks import JsonObject
from .image_registrations import claim_view


def watermark_view(snapshot: ChainSnapshot, code: bytes) -> JsonObject:
    """Return the JSON for the registered images that an 8-byte watermark code refers to, oldest first.

    The field `complete` is false if the list may be missing some. That happens if this node has pruned a
    matching batch, or if there are too many matches to list.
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
