"""Writes the JSON response to an image lookup quickly, by reusing text from earlier responses.

Most of the response is the same for all images of one batch, so that text is cached.
"""

import json

from facechain.consensus.audit.not_found_reliability import Search
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs.batch_cache import CachedBatch

from .blocks import JsonObject
from .image_registrations import RECORD_FIELDS, find_places, image_view, record_view


def image_json(
    snapshot: ChainSnapshot, digest: bytes, search: Search | None = None, *, file_only: bool = False
) -> str:
    """Return the JSON text that describes the registrations of the image with the hash `digest`.

    The result equals `json.dumps(image_view(...))`. This function is faster, because it reuses the text that
    is the same for all images of a batch.

    Raises:
        ApiProblem: 404 `not-registered`.
    """
    matched, places = find_places(snapshot, digest, search, file_only=file_only)
    opened = _unreferenced_batch(snapshot, places)
    shared = None if opened is None else opened.told
    if opened is None or shared is None or shared[0] != snapshot.hidden_ids:
        view = image_view(snapshot, digest, search, file_only=file_only)
        # `image_view` has cached the batch, unless it is too large.
        opened = _unreferenced_batch(snapshot, places)
        if opened is None:
            return json.dumps(view)
        shared = opened.told = (snapshot.hidden_ids, *_without_record(view))
    _, before, after = shared
    record = json.dumps(record_view(places[0], opened.records[places[0].record]))
    return f'{{"hash": "{digest.hex()}", "matched": "{matched}"{before}{record[:-1]}{after}'


def _unreferenced_batch(snapshot: ChainSnapshot, places: tuple[RecordPlace, ...]) -> CachedBatch | None:
    """Return the cached batch in which an image is registered, or None if the image needs a response of its own.

    Images of one batch normally share most of the JSON text that describes them. `places` are the image's
    registrations. The result is None if there are several, if the batch is not cached, or if another
    statement (such as a withdrawal) refers to this particular image.
    """
    opened = snapshot.batches.at_hand(snapshot.chain, places[0].place) if len(places) == 1 else None
    return None if opened is None or places[0].record in opened.named else opened


def _without_record(view: JsonObject) -> tuple[str, str]:
    """Split off the JSON text of an image lookup that is the same for every image in the batch.

    `view` is the response for an image with one registration. The result is the two pieces of text that go
    before and after the image's own fields, such as its hashes.
    """
    (claim,) = view["claims"]
    around = {name: value for name, value in view.items() if name not in {"hash", "matched", "claims"}}
    common = {name: value for name, value in claim.items() if name not in RECORD_FIELDS}
    return f', {json.dumps(around)[1:-1]}, "claims": [', f", {json.dumps(common)[1:]}]}}"
