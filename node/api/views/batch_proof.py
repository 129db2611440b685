"""Builds the proof file of a whole batch from the node's own chain, as a client does from the node's answers."""

from __future__ import annotations

from dataclasses import replace

from ....consensus.audit.batch_evidence import BatchEvidence, PartEvidence
from ....consensus.audit.proof_file_format import Evidence
from ....consensus.payloads import ImageBatch
from ...index.chain_index import RecordPlace
from ...proofs.errors import EvidenceUnavailable
from ...proofs.proof_file_builder import ProofFiles
from ..base.chain_snapshot import ChainSnapshot
from ..base.error_responses import ApiProblem, batch_not_found, not_found
from .batch_listings import withdrawals_view
from .batch_parts import group_parts


def linked_parts(snapshot: ChainSnapshot, batch: bytes) -> tuple[bytes, ...]:
    """Return the parts that a link to this id means: the whole batch, or one part if the others are not mined.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    if parts := group_parts(snapshot, batch):
        return parts
    place = snapshot.chain.place_of(batch)
    if place is None or snapshot.chain.header_at(place)[1].batch is None:
        raise batch_not_found(batch)
    return (batch,)


def batch_evidence(snapshot: ChainSnapshot, proofs: ProofFiles, batch: bytes) -> BatchEvidence:
    """Return the evidence for `linked_parts`. It leads to a checkpoint if one covers all parts, or else to the tip.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """

    def prove(place: RecordPlace, *, linked: bool) -> Evidence:
        try:
            return Evidence.decode(proofs.prove(snapshot.chain, place, linked=linked))
        except EvidenceUnavailable as error:
            raise _pruned(batch) from error

    parts = {}
    for part in linked_parts(snapshot, batch):
        gone, stored = withdrawals_view(snapshot, part), snapshot.chain.statement(part)
        if stored is None:
            raise _pruned(batch)
        first, payload = (
            RecordPlace(stored[0].height, stored[0].index, 0),
            ImageBatch.decode(stored[1].payload),
        )
        parts[first] = PartEvidence(
            evidence=prove(first, linked=True),
            records=payload.records,
            seed=payload.seed,
            withdrawn=frozenset(gone["withdrawn"]),
            erased=frozenset(gone["erased"]),
        )
    evidence = BatchEvidence(parts=tuple(parts.values()))
    if evidence.is_final:
        return evidence
    return BatchEvidence(
        parts=tuple(replace(part, evidence=prove(first, linked=False)) for first, part in parts.items())
    )


def _pruned(batch: bytes) -> ApiProblem:
    text = f"this node pruned the blocks that prove batch {batch.hex()}; ask another node"
    return not_found("evidence-unavailable", text, got=batch.hex())
