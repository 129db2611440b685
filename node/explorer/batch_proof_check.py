"""Checks a batch's proof file that a visitor uploaded, and builds the values that the result page shows.

The checks are those of `facechain verify`. The node's own chain is taken to be the genuine one. A large
file takes seconds, so files are verified one at a time in a lane of their own, with no snapshot open.
"""

from collections import Counter
from typing import Any

from facechain.consensus.audit.batch_evidence import (
    MAGIC,
    VERSION,
    BatchEvidence,
    BatchMember,
    BatchPart,
    RegisteredBatch,
    verify_batch,
)
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.judgement import TrustAnchors, judgement_of
from facechain.consensus.audit.revocation import Reason, reasons_of
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.params import Genesis
from facechain.media.portraits.recipe import names_portraits
from facechain.media.verdict.record_match import is_file_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.lanes import Lane, in_lane
from facechain.node.api.handlers.detection import Upload
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.api.views.batch_parts import batch_title
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.proofs.revocation_status import RevocationReader

from .revocation_status import current_reasons, is_out_of_date


async def check_batch_proof(context: ApiContext, data: bytes, upload: Upload | None) -> dict[str, Any]:
    """Verify the batch's proof file `data`, and return the variables for the HTML template of the result page.

    If the visitor also uploaded an image, the batch is searched for it.
    """
    genesis, reader = context.node.chain.genesis, context.reader
    with in_lane(Lane.UPLOADED_PROOFS):
        batch = await reader.run(lambda: _verify(data, genesis))
        if not isinstance(batch, RegisteredBatch):
            return batch
        member = None if upload is None else await reader.run(lambda: _find_image(batch, upload))
        return await reader.view(
            lambda snapshot: _result(snapshot, batch, member, has_image=upload is not None)
        )


def _verify(data: bytes, genesis: Genesis) -> RegisteredBatch | dict[str, Any]:
    """Return the batch of a valid proof file, or else the variables for the page that refuses it."""
    try:
        evidence = BatchEvidence.decode(data)
    except DecodeError as error:
        is_newer = int.from_bytes(data[len(MAGIC) :][:2], "big") > VERSION
        return _refusal("newer" if is_newer else "no-proof", error.message)
    try:
        _check_order(evidence)
        return verify_batch(evidence, TrustAnchors(network_id=genesis.network_id))
    except ProofError as error:
        is_foreign = evidence.parts[0].evidence.genesis != genesis.encode()
        return _refusal("failed", error.message) | {"is_other_network": is_foreign}


def _check_order(evidence: BatchEvidence) -> None:
    """Raise ProofError unless the parts say that they are all those of one group, in order.

    `verify_batch` finds this out only after it has verified every part, and a file can repeat one thousands of times.
    """
    count = len(evidence.parts)
    if count == 1:
        return
    groups = set()
    for index, part in enumerate(evidence.parts):
        header = part.evidence.batch.statement.header.batch
        if header is not None:
            groups.add(header.group)
        if header is None or (header.part_index, header.part_count, len(groups)) != (index, count, 1):
            raise ProofError(
                "parts", expected=f"part {index + 1} of {count} of one batch", got="another part"
            )


def _result(
    snapshot: ChainSnapshot, batch: RegisteredBatch, member: BatchMember | None, *, has_image: bool
) -> dict[str, Any]:
    """Describe a valid proof. If the visitor's image is in the batch, the result and its reasons are that image's."""
    parts = batch.parts if member is None else (member.part,)
    result = result_of([reason for part in parts for reason in reasons_of(part.provenance)])
    if not _is_trusted(snapshot, batch):
        result = Result.UNVOUCHED
    elif member is not None and member.is_withdrawn:
        result = Result.WITHDRAWN
    revocations = snapshot.revocations()
    reasons = [reason for part in parts for reason in _reasons(snapshot, revocations, part, member)]
    is_valid_batch = member is None and result is result_of(reasons) is Result.VERIFIED
    status = {
        "member": None if member is None else member.stem,
        "member_author": None if member is None else member.part.provenance.author.hex(),
        "reasons": reasons_view(tuple(dict.fromkeys(reasons))),
        "has_changed": is_out_of_date(result, reasons),
        "unlisted": sum(_count_unlisted(snapshot, part) for part in parts) if is_valid_batch else 0,
        "as_of_ms": min(part.claim.as_of_ms for part in parts),
    }
    is_other_picture = has_image and member is None and result is not Result.UNVOUCHED
    return {
        "verdict": "failed" if is_other_picture else result.value,
        "is_other_picture": is_other_picture,
        "is_other_network": False,
        "detail": "",
        "batch": _batch_view(snapshot, batch) | status,
    }


def _count_unlisted(snapshot: ChainSnapshot, part: BatchPart) -> int:
    """Count the images of a part that a new proof would list as withdrawn or erased, and that this one does not."""
    if (place := snapshot.chain.place_of(part.id)) is None:
        return 0
    removals = snapshot.left_out().removals(place, part.records)
    return len({*removals.withdrawn, *removals.erased} - part.withdrawn - part.erased)


def _refusal(verdict: str, detail: str) -> dict[str, Any]:
    return {"verdict": verdict, "is_other_picture": False, "is_other_network": False, "detail": detail}


def _find_image(batch: RegisteredBatch, upload: Upload) -> BatchMember | None:
    return next((image for image in batch.images() if is_file_of(upload, image.record)), None)


def _is_trusted(snapshot: ChainSnapshot, batch: RegisteredBatch) -> bool:
    """Return whether the proof of every part ends in a checkpoint, or in a block of this node's chain."""
    anchors = (part.evidence.anchor for part in batch.evidence.parts)
    return all(
        part.claim.voucher is not None or snapshot.chain.block_hash(anchor.height) == anchor.hash
        for part, anchor in zip(batch.parts, anchors, strict=True)
    )


def _batch_view(snapshot: ChainSnapshot, batch: RegisteredBatch) -> dict[str, Any]:
    ids = [part.id for part in batch.parts]
    is_registered = all(snapshot.chain.place_of(part) is not None for part in ids)
    signed: Counter[tuple[str, str]] = Counter()
    for part in batch.parts:
        signed[part.provenance.author.hex(), part.provenance.claimed_as] += len(part.records)
    return {
        "id": ids[0].hex(),
        "title": batch_title(snapshot, batch.provenance.header, ids) if is_registered else None,
        "images": len(batch),
        "removed": sum(len(part.withdrawn | part.erased) for part in batch.parts),
        "signed": [(author, claimed_as, count) for (author, claimed_as), count in signed.items()],
        "is_registered": is_registered,
        "is_provable": all(part.seed and names_portraits(part.provenance) for part in batch.parts),
    }


def _reasons(
    snapshot: ChainSnapshot, revocations: RevocationReader, part: BatchPart, member: BatchMember | None
) -> tuple[Reason, ...]:
    """Return the problems of a part, or of its image `member`.

    A proof shows no later withdrawal, so they are read from this node's chain if that has the part.
    """
    image = None if member is None else (member.index, member.record.pixel_hash)
    current = current_reasons(snapshot, revocations, part.id, image)
    if current is None:
        return snapshot.text.judgement(judgement_of((part.claim,), part.claim)).reasons
    return current
