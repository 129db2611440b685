"""Decides whether a copy of a published folder may pass although it was not compared with its file list."""

from typing import TYPE_CHECKING

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import read_known_genesis
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD, recorded_list

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.consensus.audit.proof_file_format import Evidence


def is_list_erased(batch: RegisteredBatch) -> bool:
    """Return whether the batch's proof shows that its author or an administrator has erased its file list."""
    if recorded_list(batch.provenance) is None:
        return False
    evidence, request = (
        batch.evidence.parts[0].evidence,
        Erasure(batch=batch.parts[0].id, record=ATTACHMENTS_RECORD),
    )
    present = {batch.provenance.author, *(() if batch.seen is None else batch.seen.administrators)}
    for proof in evidence.statements:
        if proof.statement.kind is Kind.CANCEL and Erasure.read(proof.statement.decode_payload()) == request:
            height = evidence.blocks[proof.block].sealed.height
            if proof.statement.author in present | _administrators_before(evidence, height):
                return True
    return False


def _administrators_before(evidence: Evidence, height: int) -> frozenset[bytes]:
    """Return the administrators as of the proof's last checkpoint below `height`, or those of the genesis."""
    earlier = [link for link in evidence.links if link.sealed.height < height]
    return (
        earlier[-1].administrators_after
        if earlier
        else frozenset(read_known_genesis(evidence.genesis).administrators)
    )


def needs_list(batch: RegisteredBatch) -> bool:
    """Return whether the batch has a file list that a reader can still get."""
    return recorded_list(batch.provenance) is not None and not is_list_erased(batch)
