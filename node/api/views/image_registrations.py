"""Builds the JSON for registered images: the registrations ("claims") of a hash, and perceptual hash matches."""

from collections.abc import Sequence
from typing import Final

from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.payloads import Retract, Stage
from facechain.consensus.statement import ABSENT, Statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_not_found_response import not_registered
from facechain.node.api.base.limits import (
    CLAIMS_MAX,
    PHASH_FALSE_MATCH_BOUND,
    PHASH_MATCH_DISTANCE,
)
from facechain.node.index.chain_index import RecordPlace
from facechain.node.index.hamming_scan import HashMatch, HashQuery
from facechain.node.proofs.batch_cache import CachedBatch
from facechain.node.proofs.key_names import names_of
from facechain.node.proofs.related_statements import RelatedStatements

from .blocks import JsonObject, time_interval
from .revocation_status import reasons_view, revocation_status_view
from .statements import stage_view

RECORD_FIELDS: Final = frozenset(
    {"place", "record_index", "pixel_hash", "file_hash", "generator_index", "cluster"}
)
"""Names of the JSON fields of an image's registration that differ from image to image within one batch.

All other fields are shared by the batch's images, and can be cached. The exception is an image that another
statement, such as a withdrawal, refers to individually.
"""


def find_places(
    snapshot: ChainSnapshot, digest: bytes, search: Search | None = None, *, file_only: bool = False
) -> tuple[str, tuple[RecordPlace, ...]]:
    """Find the positions on the chain at which an image is registered, oldest first.

    `digest` is tried as a pixel hash, unless `file_only` is set, and then as a file hash. Returns the kind of
    hash that matched (`pixel-hash` or `file-hash`) and the positions.

    Raises:
        ApiProblem: 404 `not-registered`.
    """
    if registered := registered_places(snapshot, digest, file_only=file_only):
        return registered
    snapshot.take_time()
    raise not_registered(snapshot, digest, search)


def registered_places(
    snapshot: ChainSnapshot, digest: bytes, *, file_only: bool = False
) -> tuple[str, tuple[RecordPlace, ...]] | None:
    """Return the result of `find_places`, or None if the image is not registered."""
    if not file_only and (places := snapshot.chain.claims_of_pixels(digest, limit=CLAIMS_MAX)):
        return "pixel-hash", places
    places = snapshot.chain.claims_of_file(digest, limit=CLAIMS_MAX)
    return ("file-hash", places) if places else None


def image_view(
    snapshot: ChainSnapshot, digest: bytes, search: Search | None = None, *, file_only: bool = False
) -> JsonObject:
    """Return the JSON for a registered image: every registration of it, oldest first, and an overall verdict.

    The verdict says, for example, whether the image has been withdrawn. `digest` is a pixel hash or a file
    hash.

    Raises:
        ApiProblem: 404 `not-registered`.
    """
    return registrations_view(snapshot, digest, *find_places(snapshot, digest, search, file_only=file_only))


def registrations_view(
    snapshot: ChainSnapshot, digest: bytes, matched: str, places: tuple[RecordPlace, ...]
) -> JsonObject:
    """Return the JSON of `image_view` for an image that `find_places` has found."""
    claims = [claim_view(snapshot, place) for place in places]
    return {
        "hash": digest.hex(),
        "matched": matched,
        **revocation_status_view(
            claims, names_of(snapshot.chain, snapshot.state) if len(claims) > 1 else None
        ),
        "claims": claims,
        "truncated": len(places) == CLAIMS_MAX,
        "height": snapshot.height,
        "tip": snapshot.tip.hash.hex(),
        "checkpoint": checkpoint_view(snapshot),
    }


def checkpoint_view(snapshot: ChainSnapshot) -> JsonObject | None:
    """Return the height and hash of the latest block that administrators declared final, as JSON, or None."""
    checkpoint = snapshot.state.checkpoint()
    return None if checkpoint is None else {"height": checkpoint[0], "hash": checkpoint[1].hex()}


def claim_view(snapshot: ChainSnapshot, place: RecordPlace) -> JsonObject:
    """Return the JSON for one registration of an image: its block, author and time, and the model that made it."""
    opened = snapshot.batches.at_hand(snapshot.chain, place.place)
    if opened is not None and opened.claim is not None and place.record not in opened.named:
        hidden_ids, shared = opened.claim
        if hidden_ids == snapshot.hidden_ids:
            return {**shared, **record_view(place, opened.records[place.record])}
    snapshot.take_time()
    opened = snapshot.batches.open(snapshot.chain, place.place)
    if opened is None:
        return {**_block_fields(snapshot, place), "pruned": True}
    view = _batch_view(snapshot, opened, place)
    if place.record not in opened.named:
        opened.claim = snapshot.hidden_ids, view
    return view


def _block_fields(snapshot: ChainSnapshot, place: RecordPlace) -> JsonObject:
    """Return the JSON fields that say in which block, and when, a record was registered."""
    sealed = snapshot.header_at(place.height)
    return {
        "place": _place_view(place),
        "height": place.height,
        "block_hash": sealed.hash.hex(),
        "confirmations": snapshot.confirmations(place.height),
        "time": time_interval(snapshot, sealed),
    }


def _place_view(place: RecordPlace) -> JsonObject:
    return {"height": place.height, "index": place.statement, "record": place.record}


def record_view(place: RecordPlace, record: Record) -> JsonObject:
    """Return the JSON fields that are specific to one image of a batch, such as its hashes and its position."""
    return {
        "place": _place_view(place),
        "record_index": place.record,
        "pixel_hash": record.pixel_hash.hex(),
        "file_hash": record.file_hash.hex(),
        "generator_index": record.generator_index,
        "cluster": None if record.cluster == NO_CLUSTER else record.cluster,
    }


def _batch_view(snapshot: ChainSnapshot, opened: CachedBatch, place: RecordPlace) -> JsonObject:
    statement, batch, record = opened.statement, opened.batch, opened.records[place.record]
    return {
        **_block_fields(snapshot, place),
        "pruned": False,
        "batch": statement.id.hex(),
        "record_index": place.record,
        "record_count": batch.record_count,
        **record_view(place, record),
        "width": batch.width,
        "height_pixels": batch.height,
        "author": statement.author.hex(),
        "claimed_time_ms": statement.header.claimed_time_ms,
        "public": batch.public,
        "model": stage_summary(snapshot, batch.model),
        "clustering": stage_summary(snapshot, batch.clustering),
        "filter": stage_summary(snapshot, batch.filter),
        "measurements_truncated": _has_more_measurements(snapshot, batch.model),
        "disputed": is_disputed(snapshot, statement.author, place.height),
        **_revocation_fields(snapshot, statement, place, record),
    }


def _has_more_measurements(snapshot: ChainSnapshot, model: bytes) -> bool:
    """Return whether a model has more measurements than proofs and provenance include."""
    entry, related = snapshot.state.stage(model), RelatedStatements(snapshot.chain)
    if entry is not None:
        related.measurements(model, entry.author)
    return related.was_cut(model)


def stage_summary(snapshot: ChainSnapshot, statement_id: bytes) -> JsonObject | str:
    """Return the JSON for one signed step in making a batch's images, such as training the model.

    `statement_id` is the id by which the batch refers to the step. If the batch names no such step, the id is
    the placeholder `ABSENT` and the result is the string `"none"`.
    """
    if statement_id == ABSENT:
        return "none"
    stored = snapshot.chain.statement(statement_id)
    payload = None if stored is None else stored[1].decode_payload()
    if stored is None or not isinstance(payload, Stage):
        return {"id": statement_id.hex(), "pruned": True}
    place, statement = stored
    return {
        "id": statement_id.hex(),
        "author": statement.author.hex(),
        "height": place.height,
        **stage_view(snapshot.text.stage(statement_id, payload)),
    }


def is_disputed(snapshot: ChainSnapshot, author: bytes, height: int) -> bool:
    """Return whether what `author` signed at this block height is in doubt because the key was compromised."""
    entries = (snapshot.state.role(role, author) for role in PERMISSIONS[Kind.IMAGE_BATCH])
    return disputed_since(entries, height) is not None


def _revocation_fields(
    snapshot: ChainSnapshot, batch: Statement, at: RecordPlace, record: Record
) -> JsonObject:
    """Return the JSON fields that say whether a registered image can still be trusted.

    They report whether the image was withdrawn and why, who has confirmed it by generating it again, and any
    other reason for doubt, such as a compromised key.
    """
    entry = snapshot.state.stage(batch.id)
    whole = entry is not None and entry.retracted_height > 0
    mentions = RelatedStatements(snapshot.chain)
    withdrawn = (*mentions.retractions(batch.id, at.record), *mentions.retractions(batch.id))
    payloads = (snapshot.text.payload(item.id, item.decode_payload()) for _, item in withdrawn)
    attested = mentions.attestations(batch, at.record, record.pixel_hash)
    return {
        "retracted": whole or bool(withdrawn),
        "retraction_reasons": [payload.reason for payload in payloads if isinstance(payload, Retract)],
        "attestations": [
            {"author": statement.author.hex(), "height": place.height}
            for place, statement in attested
            if statement.author != batch.author
        ],
        "attestations_truncated": mentions.was_cut(batch.id),
        "attested_by_own_author": any(statement.author == batch.author for _, statement in attested),
        "reasons": reasons_view(
            snapshot.revocations().of_record(at) or (),
        ),
    }


def visual_matches_view(
    snapshot: ChainSnapshot, phash: bytes, *, max_distance: int, limit: int, also: Sequence[HashQuery] = ()
) -> JsonObject:
    """Return the JSON for the registered images that are most similar to the perceptual hash `phash`.

    A match differs in at most `max_distance` bits. `also` lists further perceptual hashes to search for.
    """
    wanted = (HashQuery(phash=phash, max_distance=max_distance), *also)
    nearest, scanned, complete = search_perceptual_hashes(snapshot, wanted, limit=limit)

    def views(matches: Sequence[HashMatch]) -> list[JsonObject]:
        return [
            {
                "distance": near.distance,
                "look": wanted[near.wanted].phash.hex(),
                "claim": claim_view(snapshot, near.place),
            }
            for near in matches
        ]

    return {
        "look": phash.hex(),
        "max_distance": max_distance,
        "also": [item.phash.hex() for item in also],
        "match_distance": PHASH_MATCH_DISTANCE,
        "false_match_bound": PHASH_FALSE_MATCH_BOUND,
        "scanned": scanned,
        "complete": complete,
        "matches": views(nearest),
        "older": views(older_matches(snapshot, wanted, nearest, limit=limit)),
    }


def older_matches(
    snapshot: ChainSnapshot, wanted: Sequence[HashQuery], nearest: Sequence[HashMatch], *, limit: int
) -> list[HashMatch]:
    """Return the oldest registered images that match a perceptual hash search, except those already in `nearest`.

    `nearest` holds the most similar matches. If many later copies of an image fill that list, its first
    registration would otherwise be missed. At most `limit` matches are returned.
    """
    if len(nearest) < limit:
        return []
    listed = {near.place for near in nearest}
    oldest, _ = snapshot.hashes.search(snapshot.chain, wanted, limit=limit, oldest=True)
    return [near for near in oldest if near.place not in listed]


def search_perceptual_hashes(
    snapshot: ChainSnapshot, wanted: Sequence[HashQuery], *, limit: int
) -> tuple[list[HashMatch], int, bool]:
    """Search the chain for the registered images that look most like the perceptual hashes in `wanted`.

    Returns three values: up to `limit` matches with the fewest differing bits, the number of registered
    hashes searched, and True. The True is the API's field `complete`, which says that no hash was skipped.
    """
    return (*snapshot.hashes.search(snapshot.chain, wanted, limit=limit), True)
