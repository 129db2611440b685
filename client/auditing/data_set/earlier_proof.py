"""Merges the withdrawals and erasures from several proofs, so that a lagging node cannot undo them."""

from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.auditing.image.bulk_audit import audit_each
from facechain.client.auditing.image.bulk_inputs import each_input
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.consensus.audit.batch_evidence import BatchEvidence, BatchPart, PartEvidence, RegisteredBatch
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.media.dataset.layout import PROOF_FILE
from facechain.media.files.listed_paths import OWN_PROOF

from .batch_proofs import ProofReader, merge_proofs

if TYPE_CHECKING:
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.judgement import Judgement


def proofs_in_folder(trust: NodeAndNetwork, folder: Path) -> list[RegisteredBatch]:
    """Return the batches proven by a fetched folder's proof files. Missing or invalid files are skipped."""
    found = []
    for path in (folder / PROOF_FILE, folder / OWN_PROOF):
        with suppress(ClientError):
            found.append(ProofReader(trust=trust, remembers=False).read_one(path))
    return found


async def earlier_removals(
    there: NodeAndNetwork, batch: RegisteredBatch, folder: Path
) -> list[RegisteredBatch]:
    """Return a folder's proofs, without the withdrawals that administrators have provably undone since.

    `batch` is the registration as the node `there` has just proven it. An erasure cannot be undone.
    """
    own = None if there.trust_store is None else there.trust_store.found_at(there.node)
    proofs = await in_thread(proofs_in_folder, there, folder)
    # An image can be withdrawn again, so a reinstatement counts only on the newest chain that the reader knows.
    if batch.is_from_lagging_node or batch.result is Result.UNVOUCHED:
        return proofs
    if own and own.node and own.headers and own.node.height < own.headers.tip.height:
        return proofs
    present = {
        part.id: (part, evidence) for part, evidence in zip(batch.parts, batch.evidence.parts, strict=True)
    }
    return [await _without_reinstated(there, proof, present) for proof in proofs]


async def _without_reinstated(
    there: NodeAndNetwork, proof: RegisteredBatch, present: Mapping[bytes, tuple[BatchPart, PartEvidence]]
) -> RegisteredBatch:
    parts, evidences = [], []
    for earlier, saved in zip(proof.parts, proof.evidence.parts, strict=True):
        part, evidence = present.get(earlier.id, (earlier, saved))
        withdrawn = earlier.withdrawn - await _reinstated_images(there, earlier, part)
        if not _is_withdrawn(earlier) or _reinstated_height(part.provenance) <= earlier.provenance.tip_height:
            part, evidence = earlier, saved
        parts.append(replace(part, withdrawn=withdrawn, erased=earlier.erased))
        evidences.append(replace(evidence, withdrawn=withdrawn, erased=earlier.erased))
    return RegisteredBatch(evidence=BatchEvidence(parts=tuple(evidences)), parts=tuple(parts))


async def _reinstated_images(there: NodeAndNetwork, earlier: BatchPart, part: BatchPart) -> set[int]:
    """Return the images that only the `earlier` proof lists as withdrawn, and whose later reinstatement is proven."""
    positions, found = sorted(earlier.withdrawn - part.withdrawn), set[int]()
    if not positions:
        return found
    asked = each_input(part.records[index].pixel_hash.hex() for index in positions)
    audits = audit_each(there.node, asked, trusted=part.provenance.network_id, trust_store=there.trust_store)
    async with aclosing(audits):
        for index in positions:
            audit = (await anext(audits)).audit
            if (
                audit is not None
                and audit.judgement is not None
                and _is_reinstated(audit.judgement, earlier, index)
            ):
                found.add(index)
    return found


def _is_reinstated(judgement: Judgement, earlier: BatchPart, index: int) -> bool:
    """Return whether the image's own registration, or the one that decides, was reinstated after the earlier proof."""
    height, deciding = 0, judgement.deciding
    for claim in judgement.claims:
        if claim.provenance is None or claim.voucher is None:
            continue
        is_own = (claim.provenance.batch, claim.provenance.record_index) == (earlier.id, index)
        if not is_own and claim is not deciding:
            continue
        if claim.result is Result.WITHDRAWN:
            return False
        height = max(height, claim.provenance.record_reinstated_height)
        if not is_own or _is_withdrawn(earlier):
            height = max(height, _reinstated_height(claim.provenance))
    return height > earlier.provenance.tip_height


def _reinstated_height(provenance: Provenance) -> int:
    """Return the height of the newest reinstatement of a batch or of one of its stages, or 0."""
    return max([provenance.batch_reinstated_height, *(fact.reinstated_height for fact in provenance.stages)])


def _is_withdrawn(part: BatchPart) -> bool:
    return result_of(part.claim.reasons) is Result.WITHDRAWN


def with_removals_of(batch: RegisteredBatch, others: Sequence[RegisteredBatch]) -> RegisteredBatch:
    """Return `batch`, extended by any further withdrawals and erasures that the proofs in `others` show.

    A newer proof also takes the place of its evidence.
    """
    adding = [other for other in others if removed_in(other) - removed_in(batch) or _is_newer(other, batch)]
    (merged,) = merge_proofs([batch], adding)
    return merged


def proof_to_keep(
    earlier: RegisteredBatch, proven: RegisteredBatch, merged: RegisteredBatch
) -> RegisteredBatch | None:
    """Return a folder's `earlier` proof with the removals of `merged`, if what the node has `proven` must not replace it.

    It must not if it is older, or lacks a withdrawal. The earlier proof's block tells which reinstatements are later.
    """
    if earlier.result is Result.UNVOUCHED or _results(earlier) != _results(merged):
        return None
    lacks_withdrawals = any(
        old.withdrawn - new.withdrawn for old, new in zip(earlier.parts, proven.parts, strict=True)
    )
    is_lower = earlier.provenance.tip_height <= proven.provenance.tip_height
    if not (_is_newer(earlier, proven) or (lacks_withdrawals and is_lower)):
        return None
    evidences = zip(merged.evidence.parts, earlier.evidence.parts, strict=True)
    parts = zip(merged.parts, earlier.parts, strict=True)
    return RegisteredBatch(
        evidence=BatchEvidence(parts=tuple(replace(new, evidence=old.evidence) for new, old in evidences)),
        parts=tuple(replace(old, withdrawn=new.withdrawn, erased=new.erased) for new, old in parts),
    )


def _results(batch: RegisteredBatch) -> list[tuple[bytes, Result]]:
    return [(part.id, result_of(part.claim.reasons)) for part in batch.parts]


def _is_newer(other: RegisteredBatch, batch: RegisteredBatch) -> bool:
    """Return whether `other` is a trusted proof of a higher block. One from before a restore is higher, but earlier."""
    if other.result is Result.UNVOUCHED or other.provenance.tip_height <= batch.provenance.tip_height:
        return False
    return batch.is_from_lagging_node or other.parts[0].claim.as_of_ms >= batch.parts[0].claim.as_of_ms


def removed_in(batch: RegisteredBatch) -> set[tuple[bytes, int | None]]:
    """Return what is withdrawn or erased, as pairs of a part's id and a position. None stands for the whole part."""
    images = {(part.id, index) for part in batch.parts for index in part.withdrawn | part.erased}
    return {*images, *((part.id, None) for part in batch.parts if _is_withdrawn(part))}
