"""Builds the proof file of a whole batch from the node's own chain, as a client does from the node's answers."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from facechain.consensus.audit.batch_evidence import (
    BatchEvidence,
    PartEvidence,
    RegisteredBatch,
    verify_batch,
)
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.block import EMPTY_BODY
from facechain.consensus.payloads import ImageBatch
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, not_found
from facechain.node.base.sized_cache import SizedCache
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs.errors import EvidenceUnavailable
from facechain.node.proofs.proof_file_builder import ProofFiles

from .batch_listings import withdrawals_view
from .batch_summary import BatchSummary

PROOFS_KEPT_BYTES: Final = 160 * 2**20
"""Size limit of the cache of recent proofs."""
MANY_PARTS: Final = 25
MANY_PARTS_KEPT_MS: Final = 3_600_000
"""How long the cached proof of a large batch is reused although there is a newer checkpoint.

This applies to the final proof of a verified batch with more than `MANY_PARTS` parts.
"""
_DECODED_PART_BYTES: Final = 50_000


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchProof:
    """The bytes of a batch's proof file, together with the batch that the file describes."""

    data: bytes
    batch: RegisteredBatch
    removed: object
    checkpoint: tuple[int, bytes] | None
    made_ms: int
    tip: tuple[int, bytes]
    """The height and hash of the newest block at which this proof was known to be up to date."""

    @property
    def byte_count(self) -> int:
        """The approximate memory that the file and its decoded batch take."""
        return 2 * len(self.data) + _DECODED_PART_BYTES * len(self.batch.parts)


class BatchProofs:
    """A thread-safe cache of the proofs of recently downloaded batches.

    Building a proof is slow, because it checks a signature for each part.
    """

    def __init__(self) -> None:
        self._kept = SizedCache[tuple[bytes, ...], BatchProof](PROOFS_KEPT_BYTES)

    def of(self, snapshot: ChainSnapshot, proofs: ProofFiles, summary: BatchSummary) -> BatchProof:
        """Return the proof of a batch, from the cache if possible.

        A proof that ends at a checkpoint is cached until the next checkpoint. For a verified batch with many
        parts, it is cached for at least `MANY_PARTS_KEPT_MS`. A proof that ends at the tip is cached while
        only empty blocks follow. Either kind is rebuilt when an image is removed.

        Raises the errors of `batch_evidence`.
        """
        parts, tip = tuple(part.id for part in summary.parts), (snapshot.height, snapshot.tip.hash)
        removed = [
            (part.images.result, part.images.left_out, snapshot.chain.erasures_of(part.id))
            for part in summary.parts
        ]
        found = self._kept.get(parts)
        if found is None or found.removed != removed or _is_outdated(snapshot, summary, found):
            evidence = batch_evidence(snapshot, proofs, parts)
            batch = verify_batch(evidence, TrustAnchors(network_id=snapshot.genesis.network_id))
            found = BatchProof(
                data=evidence.encode(),
                batch=batch,
                removed=removed,
                checkpoint=snapshot.state.checkpoint(),
                made_ms=snapshot.tip.header.time_ms,
                tip=tip,
            )
        self._kept.put(parts, replace(found, tip=tip), found.byte_count)
        return found


def _is_outdated(snapshot: ChainSnapshot, summary: BatchSummary, proof: BatchProof) -> bool:
    checkpoint, parts = snapshot.state.checkpoint(), proof.batch.parts
    if proof.batch.evidence.is_final:
        if checkpoint == proof.checkpoint:
            return False
        if len(parts) <= MANY_PARTS or {summary.result, proof.batch.result} != {Result.VERIFIED}:
            return True
        return snapshot.tip.header.time_ms - proof.made_ms > MANY_PARTS_KEPT_MS
    height = max(part.provenance.height for part in parts)
    if checkpoint is not None and checkpoint[0] >= height:  # the prover of checkpoints may have been busy
        return True
    return _has_statements_after(snapshot, *proof.tip)


def _has_statements_after(snapshot: ChainSnapshot, height: int, block_hash: bytes) -> bool:
    """Return False if the chain has only grown by empty blocks since it ended with this block."""
    if snapshot.chain.block_hash(height) != block_hash:
        return True
    later, empty = range(height + 1, snapshot.height + 1), EMPTY_BODY.root()
    return any(snapshot.header_at(at).header.body_root != empty for at in later)


def batch_evidence(snapshot: ChainSnapshot, proofs: ProofFiles, ids: Sequence[bytes]) -> BatchEvidence:
    """Return the evidence for a batch's parts. It leads to a checkpoint if one covers all parts, or else to the tip.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """

    def prove(place: RecordPlace, *, linked: bool) -> Evidence:
        try:
            return Evidence.decode(proofs.prove(snapshot.chain, place, linked=linked))
        except EvidenceUnavailable as error:
            raise _pruned(ids[0]) from error

    parts = {}
    for part in ids:
        gone, stored = withdrawals_view(snapshot, part), snapshot.chain.statement(part)
        if stored is None:
            raise _pruned(part)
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
    text = f"this node has pruned the blocks that prove batch {batch.hex()}; ask another node"
    return not_found("evidence-unavailable", text, got=batch.hex())
