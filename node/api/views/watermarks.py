"""Builds the JSON for the registrations that a watermark code or a seed commitment refers to."""

from collections.abc import Sequence
from itertools import islice
from typing import Final

from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import CLAIMS_MAX, WATERMARKED_BATCHES_MAX
from facechain.node.index.chain_index import RecordPlace
from facechain.node.index.watermark_index import index_range, records_with

from .blocks import JsonObject
from .image_registrations import claim_view
from .statements import reference

SEED_PARTS_MAX: Final = 1_024
"""Most statements of one seed that are read for a request, on the chain and again in the mempool."""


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


def seed_view(snapshot: ChainSnapshot, commitment: bytes, pooled: Sequence[Statement]) -> JsonObject:
    """Return the JSON for the batches with a seed commitment. `pooled` are those that wait for a block."""
    snapshot.take_time()
    mined = snapshot.commitments.batches_of_seed(snapshot.chain, commitment, SEED_PARTS_MAX)
    parts = [(snapshot.chain.header_at(place)[1].batch, last) for place, last in mined]
    parts.extend(
        (item.header.batch, index_range(ImageBatch.decode(item.payload).records)[1])
        for item in pooled[:SEED_PARTS_MAX]
    )
    batches = {
        (header.clustering, header.public): last
        for header, last in sorted(parts, key=lambda part: part[1])
        if header is not None and header.seed_commitment == commitment
    }
    return {
        "batches": [
            {"public": public, "clustering": reference(stage), "last_index": last}
            for (stage, public), last in batches.items()
        ],
        "complete": len(parts) < SEED_PARTS_MAX,
    }
