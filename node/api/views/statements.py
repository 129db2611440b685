"""Builds the JSON for statements: their content, and how far each has got on its way into the chain."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from facechain.consensus.audit.key_names import name_in
from facechain.consensus.audit.privacy_claims import stage_warning
from facechain.consensus.enums_and_permissions import RoleAction
from facechain.consensus.payloads import (
    AnyPayload,
    Attestation,
    Cancel,
    Checkpoint,
    ImageBatch,
    KeyRotate,
    ProtocolUpgrade,
    Retract,
    RoleApproval,
    RoleProposal,
    Stage,
    ViewGrant,
)
from facechain.consensus.reinstatement import TARGET_BYTES, split_targets
from facechain.consensus.statement import ABSENT, NEVER_EXPIRES, BatchHeader, Statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, not_found
from facechain.node.index.chain_index import Place
from facechain.node.mempool import Drop

from .blocks import JsonObject

CONFIRMED_FROM: Final = 2
"""Number of confirmations from which the API reports a statement as `confirmed` rather than `sealed` (mined)."""
_BATCH_FIELDS_BYTES: Final = 4_096


class ReceiptLevel(StrEnum):
    """How far a submitted statement has got on its way from the mempool into the chain. `SEALED` means mined."""

    QUEUED = "queued"
    RELAYED = "relayed"
    SEALED = "sealed"
    CONFIRMED = "confirmed"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True, kw_only=True)
class MempoolStatus:
    """What the mempool knows about one statement.

    If the statement is pending, that is the statement itself and the number of peers that have it. If it was
    dropped, that is the reason.
    """

    statement: Statement | None = None
    holders: int = 0
    drop: Drop | None = None


def reference(value: bytes) -> str | None:
    """Return an optional hash field as hex, or None if it holds the placeholder that means "no value"."""
    return None if value == ABSENT else value.hex()


def batch_view(batch: BatchHeader) -> JsonObject:
    """Return the JSON for the signed header of an image batch."""
    return {
        "record_count": batch.record_count,
        "records_root": batch.records_root.hex(),
        "perceptual_root": reference(batch.perceptual_root),
        "width": batch.width,
        "height": batch.height,
        "public": batch.public,
        "model": reference(batch.model),
        "clustering": reference(batch.clustering),
        "filter": reference(batch.filter) or "none",
        "seed_commitment": reference(batch.seed_commitment),
        "micro_batch": batch.micro_batch,
        "manifest_hash": reference(batch.manifest_hash),
        "group": batch.group.hex(),
        "part_index": batch.part_index,
        "part_count": batch.part_count,
    }


def receipt_of(place: Place | None, confirmations: int, pooled: MempoolStatus) -> ReceiptLevel:
    """Return how far a statement has got: queued, relayed to peers, mined, confirmed or refused.

    `place` is its position on the chain, or None if it is not mined. `pooled` is its status in the mempool.
    """
    if place is not None:
        return ReceiptLevel.CONFIRMED if confirmations >= CONFIRMED_FROM else ReceiptLevel.SEALED
    if pooled.statement is None:
        return ReceiptLevel.REFUSED
    return ReceiptLevel.RELAYED if pooled.holders else ReceiptLevel.QUEUED


def statement_view(snapshot: ChainSnapshot, statement_id: bytes, pooled: MempoolStatus) -> JsonObject:
    """Return the JSON for a statement that is on the chain, in the mempool, or recently dropped from the mempool.

    `pooled` is what the mempool knows about the statement.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    place = snapshot.chain.place_of(statement_id)
    statement = pooled.statement if place is None else snapshot.chain.brief_statement_at(place)
    confirmations = 0 if place is None else snapshot.confirmations(place.height)
    drop = pooled.drop if place is None and pooled.statement is None else None
    if place is None and statement is None and drop is None:
        raise not_found(
            STATEMENT_NOT_FOUND,
            f"statement {statement_id.hex()} is neither on the chain nor in this node's mempool",
            got=statement_id.hex(),
        )
    return {
        "id": statement_id.hex(),
        "receipt": receipt_of(place, confirmations, pooled),
        "holders": pooled.holders,
        "height": None if place is None else place.height,
        "index": None if place is None else place.index,
        "block_hash": None if place is None else (snapshot.chain.block_hash(place.height) or b"").hex(),
        "confirmations": confirmations,
        "refused": None
        if drop is None
        else {"code": drop.code, "message": drop.message, "height": drop.height},
        **(_dropped_fields(drop) if statement is None else _fields_at(snapshot, statement, place)),
    }


def _fields_at(snapshot: ChainSnapshot, statement: Statement, place: Place | None) -> JsonObject:
    """Return `statement_fields`. Those of a mined batch never change, and are cached because they need its records."""
    if place is None or statement.header.batch is None:
        return statement_fields(statement, snapshot.height)
    chain = snapshot.chain
    return chain.cached(
        ("batch fields", chain.block_hash(place.height), place.index),
        lambda: statement_fields(chain.statement_at(place) or statement),
        lambda _: _BATCH_FIELDS_BYTES,
    )


def statement_bytes(snapshot: ChainSnapshot, statement_id: bytes, pooled: MempoolStatus) -> bytes:
    """Return an encoded statement from the chain or the mempool.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    stored = snapshot.chain.statement(statement_id)
    statement = pooled.statement if stored is None else stored[1]
    if statement is None:
        raise not_found(
            STATEMENT_NOT_FOUND,
            f"statement {statement_id.hex()} is not stored on this node",
            got=statement_id.hex(),
        )
    return statement.encode()


def _dropped_fields(drop: Drop | None) -> JsonObject:
    """Return the JSON fields that the mempool still remembers about a dropped statement, if any."""
    if drop is None:
        return {}
    return {"leaf": drop.leaf.hex(), "author": drop.author.hex(), "sequence": drop.sequence}


def statement_fields(statement: Statement, tip_height: int = 0) -> JsonObject:
    """Return the JSON for a statement's header and payload. The images of a batch are counted, not listed.

    `tip_height` is the current chain height. It matters only if the statement grants temporary access to
    encrypted images, to report whether that access has ended.
    """
    header = statement.header
    expires = header.valid_until_height
    return {
        "leaf": statement.leaf.hex(),
        "kind": statement.kind.label,
        "author": header.author.hex(),
        "sequence": header.sequence,
        "claimed_time_ms": header.claimed_time_ms,
        "valid_until_height": None if expires == NEVER_EXPIRES else expires,
        "payload_hash": header.payload_hash.hex(),
        "signature": statement.signature.hex(),
        "size_bytes": statement.size_bytes,
        "batch": None if header.batch is None else batch_view(header.batch),
        "payload": payload_view(statement.decode_payload(), tip_height),
    }


def stage_view(stage: Stage) -> JsonObject:
    """Return the JSON for a statement about one step in making images, such as training a model."""
    return {
        "stage_type": stage.stage_type.label,
        "name": stage.name,
        "artifact": reference(stage.artifact),
        "inputs": [item.hex() for item in stage.inputs],
        "details": dict(stage.details),
        "warning": stage_warning(dict(stage.details)),
    }


def proposal_payload_view(payload: RoleProposal) -> JsonObject:
    """Return the JSON for an administrator's proposal to change a key's role."""
    return {
        "action": RoleAction(payload.action).label,
        "role": payload.role.label,
        "key": payload.subject.hex(),
        "encryption_key": None if payload.encryption_key is None else payload.encryption_key.hex(),
        "suspect_since": payload.suspect_since,
        "note": payload.note,
        "name": name_in(payload),
        "quorum": payload.quorum,
        "target_count": None if payload.targets is None else len(payload.targets) // TARGET_BYTES,
    }


def _targets_view(payload: RoleProposal) -> JsonObject:
    if payload.targets is None:
        return {}
    targets = split_targets(payload.targets)
    return {"targets": [{"target": item.statement.hex(), "record": item.record} for item in targets]}


def payload_view(payload: AnyPayload, tip_height: int = 0) -> JsonObject:
    """Return the JSON for the content of a statement of any kind.

    `tip_height` is the current chain height. It matters only if the statement grants temporary access to
    encrypted images, to report whether that access has ended.
    """
    view: JsonObject
    match payload:
        case ImageBatch():
            view = {
                "records": len(payload.records),
                "perceptual": payload.perceptual is not None,
                "seed": None if payload.seed is None else payload.seed.hex(),
            }
        case Stage():
            view = stage_view(payload)
        case RoleProposal():
            view = {**proposal_payload_view(payload), **_targets_view(payload)}
        case RoleApproval():
            view = {"proposal": payload.proposal.hex()}
        case KeyRotate():
            view = {"new_key": payload.new_key.hex()}
        case ViewGrant():
            view = {
                "batch": payload.batch.hex(),
                "viewer": payload.viewer.hex(),
                "until_height": payload.until_height,
                "ended": payload.has_ended(tip_height),
            }
        case Retract():
            view = {"target": payload.target.hex(), "record": payload.record, "reason": payload.reason}
        case Attestation():
            view = {
                "batch": payload.batch.hex(),
                "record": payload.record,
                "pixel_hash": payload.pixel_hash.hex(),
                "note": payload.note,
            }
        case Checkpoint():
            view = {"height": payload.height, "block_hash": payload.block_hash.hex()}
        case Cancel():
            view = {"note": payload.note}
        case ProtocolUpgrade():
            view = {"version": payload.version, "activation_height": payload.activation_height}
    return view
