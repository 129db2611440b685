"""Decides whether a copy of a published folder may pass although it was not compared with its file list."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import read_known_genesis
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD, recorded_list

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch


def is_list_erased(batch: RegisteredBatch) -> bool:
    """Return whether the batch's proof shows that its author or an administrator has erased its file list."""
    if recorded_list(batch.provenance) is None:
        return False
    evidence, request = (
        batch.evidence.parts[0].evidence,
        Erasure(batch=batch.parts[0].id, record=ATTACHMENTS_RECORD),
    )
    administrators = (
        read_known_genesis(evidence.genesis).administrators
        if batch.seen is None
        else batch.seen.administrators
    )
    signers = {batch.provenance.author, *administrators}
    statements = (proof.statement for proof in evidence.statements if proof.statement.kind is Kind.CANCEL)
    return any(
        item.author in signers and Erasure.read(item.decode_payload()) == request for item in statements
    )


def needs_list(batch: RegisteredBatch) -> bool:
    """Return whether the batch has a file list that a reader can still get."""
    return recorded_list(batch.provenance) is not None and not is_list_erased(batch)
