"""Checks a batch's proof file that a visitor uploaded, and builds the values that the result page shows.

The checks are those of `facechain verify`. The node's own chain is taken to be the genuine one.
"""

from __future__ import annotations

from typing import Any

from ...consensus.audit.batch_evidence import (
    MAGIC,
    VERSION,
    BatchEvidence,
    BatchMember,
    RegisteredBatch,
    verify_batch,
)
from ...consensus.audit.combine_registrations import Result, result_of
from ...consensus.audit.judgement import TrustAnchors, judgement_of
from ...consensus.audit.revocation import Reason, reasons_of
from ...consensus.base.errors import DecodeError, ProofError
from ...media.portraits.recipe import names_portraits
from ..api.base.chain_snapshot import ChainSnapshot
from ..api.views.data_sets import batch_title
from ..api.views.revocation_status import reasons_view
from .audit_result import Upload


def check_batch_proof(snapshot: ChainSnapshot, data: bytes, upload: Upload | None) -> dict[str, Any]:
    """Verify the batch's proof file `data`, and return the variables for the HTML template of the result page.

    If the visitor also uploaded an image, the batch is searched for it.
    """
    try:
        evidence = BatchEvidence.decode(data)
    except DecodeError as error:
        is_newer = int.from_bytes(data[len(MAGIC) :][:2], "big") > VERSION
        return _refusal("newer" if is_newer else "no-proof", error.message)
    try:
        batch = verify_batch(evidence, TrustAnchors(network_id=snapshot.genesis.network_id))
    except ProofError as error:
        is_foreign = evidence.parts[0].evidence.genesis != snapshot.genesis.encode()
        return _refusal("failed", error.message) | {"is_other_network": is_foreign}
    member = None if upload is None else _find_image(batch, upload)
    parts = batch.parts if member is None else (member.part,)
    result = result_of([reason for part in parts for reason in reasons_of(part.provenance)])
    if not _is_trusted(snapshot, batch):
        result = Result.UNVOUCHED
    elif member is not None and member.is_withdrawn:
        result = Result.WITHDRAWN
    is_other_picture = upload is not None and member is None and result is not Result.UNVOUCHED
    return {
        "verdict": "failed" if is_other_picture else result.value,
        "is_other_picture": is_other_picture,
        "is_other_network": False,
        "detail": "",
        "batch": _batch_view(snapshot, batch, result) | {"member": None if member is None else member.stem},
    }


def _refusal(verdict: str, detail: str) -> dict[str, Any]:
    return {"verdict": verdict, "is_other_picture": False, "is_other_network": False, "detail": detail}


def _find_image(batch: RegisteredBatch, upload: Upload) -> BatchMember | None:
    """Return the image of the batch that is the uploaded file, or has its pixels."""
    for image in batch.images():
        if image.record.file_hash == upload.file_hash or image.record.pixel_hash == upload.pixel_hash:
            return image
    return None


def _is_trusted(snapshot: ChainSnapshot, batch: RegisteredBatch) -> bool:
    """Return whether the proof of every part ends in a checkpoint, or in a block of this node's chain."""
    anchors = (part.evidence.anchor for part in batch.evidence.parts)
    return all(
        part.claim.voucher is not None or snapshot.chain.block_hash(anchor.height) == anchor.hash
        for part, anchor in zip(batch.parts, anchors, strict=True)
    )


def _batch_view(snapshot: ChainSnapshot, batch: RegisteredBatch, result: Result) -> dict[str, Any]:
    first, ids = batch.provenance, [part.id for part in batch.parts]
    is_registered = all(snapshot.chain.place_of(part) is not None for part in ids)
    # A proof shows no later withdrawal, so this node's own reasons are told where it has the batch.
    reasons = _current_reasons(snapshot, batch) if is_registered else _proven_reasons(snapshot, batch)
    return {
        "id": ids[0].hex(),
        "title": batch_title(snapshot, first.header, ids) if is_registered else None,
        "images": len(batch),
        "removed": sum(len(part.withdrawn | part.erased) for part in batch.parts),
        "author": first.author.hex(),
        "claimed_as": first.claimed_as,
        "as_of_ms": min(part.claim.as_of_ms for part in batch.parts),
        "is_registered": is_registered,
        "reasons": reasons_view(tuple(dict.fromkeys(reasons))),
        "has_changed": result is Result.VERIFIED and result_of(reasons) is not Result.VERIFIED,
        "is_provable": all(part.seed and names_portraits(part.provenance) for part in batch.parts),
    }


def _current_reasons(snapshot: ChainSnapshot, batch: RegisteredBatch) -> list[Reason]:
    revocations = snapshot.revocations()
    return [
        reason
        for part in batch.parts
        for reason in revocations.of_batch(part.id, part.provenance.header, measurements=False)
    ]


def _proven_reasons(snapshot: ChainSnapshot, batch: RegisteredBatch) -> list[Reason]:
    judgements = (judgement_of((part.claim,), part.claim) for part in batch.parts)
    return [reason for item in judgements for reason in snapshot.text.judgement(item).reasons]
