"""Merges the withdrawals and erasures from several proofs, so that a lagging node cannot undo them."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.audit.combine_registrations import Result
from facechain.media.dataset.layout import PROOF_FILE
from facechain.media.files.listed_paths import OWN_PROOF
from facechain.node.client.base.errors import ClientError

from .batch_proofs import ProofReader, merge_proofs

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.auditing.trust.node_and_network import NodeAndNetwork


def proofs_in_folder(trust: NodeAndNetwork, folder: Path) -> list[RegisteredBatch]:
    """Return the batches proven by a fetched folder's proof files. Missing or invalid files are skipped."""
    found = []
    for path in (folder / PROOF_FILE, folder / OWN_PROOF):
        with suppress(ClientError):
            found.append(ProofReader(trust=trust).read_one(path))
    return found


def with_removals_of(batch: RegisteredBatch, others: Sequence[RegisteredBatch]) -> RegisteredBatch:
    """Return `batch`, extended by any further withdrawals and erasures that the proofs in `others` show."""
    (merged,) = merge_proofs([batch], [other for other in others if removed_in(other) - removed_in(batch)])
    return merged


def removed_in(batch: RegisteredBatch) -> set[tuple[bytes, int | None]]:
    """Return what is withdrawn or erased, as pairs of a part's id and a position. None stands for the whole part."""
    images = {(part.id, index) for part in batch.parts for index in part.withdrawn | part.erased}
    return {*images, *((part.id, None) for part in batch.parts if part.claim.result is Result.WITHDRAWN)}
