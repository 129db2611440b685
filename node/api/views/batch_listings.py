"""Builds the JSON for browsing what is registered, and for looking up many images at once.

It lists image batches, the images in a batch, and "stages": the signed steps in making images, such as
training a model.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from facechain.consensus.audit.combine_registrations import Result, oldest_undisputed, result_of
from facechain.consensus.audit.declared_image_kind import image_kind
from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.image_records import NO_CLUSTER, RECORD_BYTES, Records
from facechain.consensus.payloads import ImageBatch, Stage
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found, not_found
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.image_not_found_response import judge_missing
from facechain.node.index.chain_index import Place, RecordPlace
from facechain.node.index.record_hashes import file_hash_at, maybe_registered
from facechain.node.proofs.batch_cache import CachedBatch
from facechain.node.proofs.file_serving_status import BatchChoice
from facechain.node.proofs.left_out_images import Removals
from facechain.node.proofs.revocation_status import REGISTRATIONS_MAX, RevocationReader

from .blocks import JsonObject
from .image_registrations import registered_places, registrations_view
from .revocation_status import claims_composite, claims_covered_faces, claims_replaced_faces
from .statements import batch_view, stage_view

STEPS = (Kind.IMAGE_BATCH.label, *(item.label for item in StageType))
"""The types of statement by which `GET /v1/stages` can filter its list.

They are image batches and each kind of step in making images, such as training.
"""

_STEP_OF = {0: Kind.IMAGE_BATCH.label, **{item.value: item.label for item in StageType}}
_TYPES = {step: number for number, step in _STEP_OF.items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class StageFilter:
    """A client's choice of which image batches and production steps (such as training) to list, and how many."""

    step: str | None
    """The only type of statement to list, such as `image-batch` or `training`. None lists all types."""
    author: bytes | None
    before: int | None
    """List only entries in blocks below this height. With None, the list starts at the tip."""
    limit: int


def stages_view(snapshot: ChainSnapshot, wanted: StageFilter) -> JsonObject:
    """Return the JSON for a page of image batches and of steps in making images, such as training.

    The page may exceed `wanted.limit`, because it never ends in the middle of a block.
    """
    entries, has_more = snapshot.catalogue.whole_blocks(
        snapshot,
        None if wanted.step is None else _TYPES[wanted.step],
        wanted.author,
        before=snapshot.height + 1 if wanted.before is None else min(wanted.before, snapshot.height + 1),
        limit=wanted.limit,
    )
    standings = RevocationReader(snapshot.chain, snapshot.state)
    items = []
    for entry in sorted(entries, key=lambda item: (-item.height, item.id)):
        statement_id = entry.id
        place = snapshot.chain.place_of(statement_id)
        statement = None if place is None else snapshot.chain.statement_at(place)
        view: JsonObject = {
            "id": statement_id.hex(),
            "step": _STEP_OF[entry.stage_type],
            "author": entry.author.hex(),
            "height": entry.height,
            "time_ms": snapshot.header_at(entry.height).header.time_ms,
            "result": result_of(standings.of_statement(statement_id)).value,
            "batch": None,
            "stage": None,
        }
        if statement is not None and statement.header.batch is not None:
            view["batch"] = batch_view(statement.header.batch)
        elif statement is not None and isinstance(payload := statement.decode_payload(), Stage):
            view["stage"] = stage_view(snapshot.text.stage(statement_id, payload))
        items.append(view)
    next_before = entries[-1].height if has_more else None
    return {"stages": items, "next_before": next_before, "height": snapshot.height}


def batch_images_view(
    snapshot: ChainSnapshot,
    batch: bytes,
    objects: ImageFileStore | None,
    *,
    first: int,
    limit: int,
    cluster: int | None,
) -> JsonObject:
    """Return the JSON for a page of a batch's images from index `first`, optionally limited to one cluster.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """
    place, opened = open_batch(snapshot, batch)
    numbers = [
        number
        for number, own_cluster in enumerate(_clusters(opened.records))
        if number >= first and cluster in {None, own_cluster}
    ]
    standings = RevocationReader(snapshot.chain, snapshot.state)
    images = []
    for number in numbers[:limit]:
        record = opened.records[number]
        result = standings.in_list(RecordPlace(place.height, place.index, number), record.pixel_hash)
        images.append(
            {
                "index": number,
                "pixel_hash": record.pixel_hash.hex(),
                "file_hash": record.file_hash.hex(),
                "generator_index": record.generator_index,
                "cluster": None if record.cluster == NO_CLUSTER else record.cluster,
                "held": objects is not None and objects.holds(record.file_hash),
                "result": result.value,
            }
        )
    return {
        "batch": batch.hex(),
        "record_count": len(opened.records),
        "images": images,
        "next_first": numbers[limit] if len(numbers) > limit else None,
    }


def clusters_view(snapshot: ChainSnapshot, batch: bytes) -> JsonObject:
    """Return the JSON for the clusters (groups of similar images) in a batch.

    For each cluster, it gives the number of images and the position in the batch of the first one.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """
    _, opened = open_batch(snapshot, batch)
    clusters = list(_clusters(opened.records))
    return {
        "batch": batch.hex(),
        "clusters": [
            {"cluster": None if name == NO_CLUSTER else name, "images": count, "first": clusters.index(name)}
            for name, count in sorted(Counter(clusters).items())
        ],
    }


def withdrawals_view(snapshot: ChainSnapshot, batch: bytes) -> JsonObject:
    """Return the JSON for a batch's withdrawn and erased images, those withdrawn in an earlier batch included.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """
    place, opened = open_batch(snapshot, batch)
    return {"batch": batch.hex(), **snapshot.left_out().removals(place, opened.records)._asdict()}


def waiting_withdrawals_view(snapshot: ChainSnapshot, batch: Statement) -> JsonObject:
    """Return the JSON of `withdrawals_view` for a batch that is still in the mempool.

    Its images can have been withdrawn or erased only through earlier batches.
    """
    chain, records = snapshot.chain, ImageBatch.decode(batch.payload).records
    found = Removals([], [], [])
    for index in maybe_registered(chain, records):
        pixel_hash = records[index].pixel_hash
        if not chain.claims_of_pixels(pixel_hash, limit=1):
            continue
        if snapshot.files.stays_withdrawn(chain, pixel_hash):
            found.withdrawn.append(index)
        elif snapshot.files.is_withdrawal_passed_over(chain, pixel_hash):
            found.withdrawn_before.append(index)
        # How the batch publishes its files makes no difference to an erasure.
        choice = BatchChoice(author=batch.author, publication=Publication.PRIVATE, pixel_hash=pixel_hash)
        status = snapshot.files.status(chain, records[index].file_hash, [choice])
        if status is not None and status.state is FileState.ERASED:
            found.erased.append(index)
    return {"batch": batch.id.hex(), **found._asdict()}


def _clusters(records: Records) -> Iterator[int]:
    """Yield, for each image of a batch, the number of the cluster (group of similar images) that it belongs to.

    For speed, the number is read straight from the last two bytes of the image's encoded record.
    """
    packed = records.packed
    pairs = zip(
        packed[RECORD_BYTES - 2 :: RECORD_BYTES], packed[RECORD_BYTES - 1 :: RECORD_BYTES], strict=True
    )
    return (high << 8 | low for high, low in pairs)


def open_batch(snapshot: ChainSnapshot, batch: bytes) -> tuple[Place, CachedBatch]:
    """Return a batch's position on the chain and its decoded records, or raise `ApiProblem` 404."""
    entry, place = snapshot.state.stage(batch), snapshot.chain.place_of(batch)
    if entry is None or place is None or entry.kind is not Kind.IMAGE_BATCH:
        raise batch_not_found(batch)
    opened = snapshot.batches.open(snapshot.chain, place)
    if opened is None:
        raise not_found(
            "evidence-unavailable",
            f"this node has pruned the records of batch {batch.hex()}",
            got=batch.hex(),
        )
    return place, opened


def bulk_lookup_view(snapshot: ChainSnapshot, digests: Sequence[bytes], search: Search) -> JsonObject:
    """Return the JSON answer to a lookup of many image hashes.

    For each hash it gives a verdict, such as verified or not found, and the image's oldest registration if
    there is one.
    """
    verdict = judge_missing(snapshot, search)
    missing = {"result": verdict.result.value, "headline": verdict.headline, "claims": 0}
    images = [_lookup_result(snapshot, digest) or {"hash": digest.hex(), **missing} for digest in digests]
    return {"images": images, "height": snapshot.height}


def _registered_as(claim: JsonObject) -> str:
    return image_kind(
        has_replaced_faces=claims_replaced_faces(claim),
        is_composite=claims_composite(claim),
        has_covered_faces=claims_covered_faces(claim),
    ).value


def _lookup_result(snapshot: ChainSnapshot, digest: bytes) -> JsonObject | None:
    if (registered := registered_places(snapshot, digest)) is None:
        return None
    view = registrations_view(snapshot, digest, *registered)
    first = view["claims"][0]
    deciding = oldest_undisputed(
        view["claims"][:REGISTRATIONS_MAX], lambda claim: claim.get("disputed", False)
    )
    result, batch = view["result"], deciding.get("batch")
    if deciding["pruned"] and view["matched"] == "pixel-hash":
        place = snapshot.files.deciding_place(snapshot.chain, digest).place
        batch = snapshot.chain.header_at(place)[0].hex()
        if snapshot.files.stays_withdrawn(snapshot.chain, digest):
            result = Result.WITHDRAWN.value
    file_hash = digest if view["matched"] == "file-hash" else bytes.fromhex(first.get("file_hash", ""))
    if not file_hash:  # its block is pruned
        file_hash = file_hash_at(snapshot.chain, snapshot.chain.claims_of_pixels(digest, limit=1)[0])
    status = snapshot.files.status(snapshot.chain, file_hash)
    return {
        "hash": digest.hex(),
        "result": result,
        "headline": view["headline"],
        "claims": len(view["claims"]),
        "first": {name: first.get(name) for name in ("height", "batch", "record_index", "author")},
        "deciding_batch": batch,
        "registered_as": None if deciding["pruned"] else _registered_as(deciding),
        "file": None if status is None else {"state": status.state.value, "author": status.author.hex()},
    }
