"""Serialises the response to an image lookup, caching the JSON text that all records of a batch share."""

from __future__ import annotations

import json

from ....consensus.audit.search_coverage import Search
from ...index.chain_index import RecordPlace
from ...proofs.batch_cache import CachedBatch
from ..base.chain_snapshot import ChainSnapshot
from .blocks import JsonObject
from .images import RECORD_FIELDS, find_places, image_view, record_view


def image_json(
    snapshot: ChainSnapshot, digest: bytes, search: Search | None = None, *, file_only: bool = False
) -> str:
    """Return `image_view` as JSON text, reusing the batch's cached text where possible.

    Raises:
        ApiProblem: 404 `not-registered`.
    """
    matched, places = find_places(snapshot, digest, search, file_only=file_only)
    opened = _unreferenced_batch(snapshot, places)
    if opened is None or opened.told is None:
        view = image_view(snapshot, digest, search, file_only=file_only)
        opened = _unreferenced_batch(
            snapshot, places
        )  # `image_view` has cached the batch, unless it is too large
        if opened is None:
            return json.dumps(view)
        opened.told = _without_record(view)
    before, after = opened.told
    record = json.dumps(record_view(places[0], opened.records[places[0].record]))
    return f'{{"hash": "{digest.hex()}", "matched": "{matched}"{before}{record[:-1]}{after}'


def _unreferenced_batch(snapshot: ChainSnapshot, places: tuple[RecordPlace, ...]) -> CachedBatch | None:
    """Return the cached batch that contains an image, if the batch's shared JSON text can be used for that image.

    Returns None if the image has several registrations, another statement refers to it, or the batch is not
    cached.
    """
    opened = snapshot.batches.at_hand(snapshot.chain, places[0].place) if len(places) == 1 else None
    return None if opened is None or places[0].record in opened.named else opened


def _without_record(view: JsonObject) -> tuple[str, str]:
    """Return the JSON text before and after the record-specific fields of a view with a single registration."""
    (claim,) = view["claims"]
    around = {name: value for name, value in view.items() if name not in {"hash", "matched", "claims"}}
    common = {name: value for name, value in claim.items() if name not in RECORD_FIELDS}
    return f', {json.dumps(around)[1:-1]}, "claims": [', f", {json.dumps(common)[1:]}]}}"
