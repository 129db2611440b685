"""Reads a whole batch from a node that may lie, and verifies it against the chain.

This module decides what to request. The checks are in `consensus.audit.batch_evidence`.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.image.registration_evidence import (
    TIP_TRIES,
    genesis_of,
    is_up_to_date,
    may_use_checkpoint,
)
from facechain.client.auditing.trust.untrusted_chain import refuse_conflict
from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, NotFoundError, RefusedError
from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.batch_parts import all_parts
from facechain.consensus.audit.batch_evidence import (
    MAX_PARTS,
    BatchEvidence,
    BatchPart,
    PartEvidence,
    RegisteredBatch,
    verify_batch,
)
from facechain.consensus.audit.chain_choice import behind
from facechain.consensus.audit.combine_registrations import result_of
from facechain.consensus.audit.judgement import Result, TrustAnchors
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.base.errors import ConsensusError, ProofError
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import Statement, group_id

from .required_list import is_list_erased

if TYPE_CHECKING:
    from facechain.client.auditing.trust.trust_store import TrustStore
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Records

Progress = Callable[[str, int, int], object]

IMAGES_TRIED: Final = 8
"""Most images of a part that are tried for its proof. A node lists only the oldest registrations of each."""


class BatchPruned(RefusedError):
    """The node has deleted blocks that are needed to read a batch."""

    def __init__(self, batch: bytes) -> None:
        super().__init__(
            f"the node has pruned the blocks that prove batch {batch.hex()}",
            advice="use --api to ask another node that keeps all blocks",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class _ListedPart:
    """A part as the node lists it, with the image and the registration number by which its proof is requested."""

    id: bytes
    records: Records
    seed: bytes | None
    withdrawn: frozenset[int]
    erased: frozenset[int]
    pixel_hash: bytes
    registration: int


async def read_registered_batch(
    client: NodeApi,
    batch: bytes | Sequence[bytes],
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None = None,
    whole: bool = False,
    on_progress: Progress = lambda *_: None,
) -> RegisteredBatch:
    """Download and verify a batch, given a part's id, the group's id, or the ids of all parts in order.

    A part's id selects only that part, unless `whole` is set. The exception is a batch for which
    `RegisteredBatch.is_version` is true. Such a batch is identified by the id of its first part, so that id
    selects all its parts.

    The caller must check the batch's `result`, which says whether its chain is the trusted one and whether it
    was withdrawn.

    Raises:
        NotFoundError: no such batch is on the node's chain.
        BatchPruned: the node no longer has the batch's records or their proof.
        CheckFailedError: the node's answers are false.
    """
    try:
        ids = await _part_ids(client, batch, whole=whole) if isinstance(batch, bytes) else tuple(batch)
        if len(ids) > MAX_PARTS or len(set(ids)) != len(ids):
            raise ProofError("parts", expected=f"at most {MAX_PARTS} different ones", got=len(ids))
        parts = await _list_each(client, ids, on_progress)
        evidence, own = await _evidence_at_tip(client, parts, trusted, trust_store)
        found = await in_thread(verify_batch, evidence, own)
        if found.result is Result.UNVOUCHED and may_use_checkpoint(
            own, (part.evidence for part in evidence.parts)
        ):
            found = await in_thread(verify_batch, await _evidence(parts, client.linked_evidence), own)
        if isinstance(batch, bytes):
            _check_requested(found, batch, whole=whole)
    except NotFoundError as error:
        await _explain_absence(error, client, trust_store)
        raise
    except ConsensusError as error:
        raise CheckFailedError(
            f"the node's response for the batch is not valid: {error.message}", advice="ask another node"
        ) from error
    if trust_store is not None:
        await in_thread(trust_store.remember, found.seen)
    header = found.provenance.header
    if batch == found.id and found.is_version and header.part_index == 0 and len(ids) < header.part_count:
        return await read_registered_batch(
            client, batch, trusted=trusted, trust_store=trust_store, whole=True, on_progress=on_progress
        )
    return found


async def read_with_other_parts(
    client: NodeApi,
    batch: bytes,
    *,
    trusted: bytes | None,
    trust_store: TrustStore | None,
    on_progress: Progress = lambda *_: None,
) -> RegisteredBatch:
    """Read what the page of an id shows: the whole batch, or one part alone if the others are not on the chain."""
    with suppress(NotFoundError):
        return await read_registered_batch(
            client, batch, trusted=trusted, trust_store=trust_store, whole=True, on_progress=on_progress
        )
    return await read_registered_batch(client, batch, trusted=trusted, trust_store=trust_store)


async def portable_batch(client: NodeApi, batch: RegisteredBatch) -> RegisteredBatch:
    """Return a verified batch with evidence that leads to a checkpoint, so that others need only the genesis file.

    Return `batch` itself if no checkpoint covers the batch and its present status yet.
    """
    parts = []
    with suppress(NotFoundError, ValueError, ConsensusError):
        for part, evidence in zip(batch.parts, batch.evidence.parts, strict=True):
            pixel_hash = part.provenance.record.pixel_hash
            number = [item.batch for item in await client.registrations(pixel_hash)].index(part.id)
            parts.append(
                replace(evidence, evidence=Evidence.decode(await client.linked_evidence(pixel_hash, number)))
            )
        own = TrustAnchors(network_id=batch.provenance.network_id)
        linked = await in_thread(verify_batch, BatchEvidence(parts=tuple(parts)), own)
        if is_list_erased(batch) and not is_list_erased(linked):
            return batch
        if linked.evidence.is_final and list(map(_status, linked.parts)) == list(map(_status, batch.parts)):
            return linked
    return batch


def _status(part: BatchPart) -> tuple[bytes, Result, frozenset[int]]:
    return part.id, result_of(part.claim.reasons), part.withdrawn


async def _part_ids(client: NodeApi, batch: bytes, *, whole: bool) -> tuple[bytes, ...]:
    try:
        await client.statement(batch)
    except NotFoundError:
        whole = True
    parts = await all_parts(client, batch) if whole else (batch,)
    if not parts:
        raise _not_on_chain(batch)
    return parts


def _not_on_chain(batch: bytes) -> NotFoundError:
    return NotFoundError(
        f"batch {batch.hex()} is not on the node's chain",
        advice="check that you have the right batch id and node; if the batch is new, wait until all its parts are in blocks",
    )


def _check_requested(found: RegisteredBatch, batch: bytes, *, whole: bool) -> None:
    """Check that the node did not answer with another batch, or with less than was requested."""
    is_part = any(part.id == batch for part in found.parts)
    if not is_part and group_id(part.provenance.header.records_root for part in found.parts) != batch:
        raise ProofError("batch", expected=batch.hex(), got=found.id.hex())
    if whole and len(found.parts) != found.provenance.header.part_count:
        raise ProofError("parts", expected=found.provenance.header.part_count, got=len(found.parts))


async def _list_each(client: NodeApi, ids: Sequence[bytes], on_progress: Progress) -> list[_ListedPart]:
    parts = []
    for part in ids:
        parts.append(await _list_part(client, part))
        if len(ids) > 1:
            on_progress("parts", len(parts), len(ids))
    return parts


async def _list_part(client: NodeApi, part: bytes) -> _ListedPart:
    if not (await client.statement(part)).confirmations:
        raise _not_on_chain(part)
    try:
        payload = Statement.decode(await client.statement_bytes(part)).decode_payload()
    except NotFoundError as error:
        raise BatchPruned(part) from error
    if not isinstance(payload, ImageBatch):
        raise NotFoundError(f"statement {part.hex()} is not a batch of images")
    withdrawn, erased = await _list_withdrawals(client, part)
    for pixel_hash in islice(payload.records.pixel_hashes(), IMAGES_TRIED):
        batches = [item.batch for item in await client.registrations(pixel_hash)]
        if part in batches:
            return _ListedPart(
                id=part,
                records=payload.records,
                seed=payload.seed,
                withdrawn=withdrawn,
                erased=erased,
                pixel_hash=pixel_hash,
                registration=batches.index(part),
            )
    raise ProofError("evidence", expected=f"a proof of batch {part.hex()}", got="none")


async def _evidence_at_tip(
    client: NodeApi, parts: Sequence[_ListedPart], trusted: bytes | None, trust_store: TrustStore | None
) -> tuple[BatchEvidence, TrustAnchors]:
    """Download proofs that lead to the node's newest block, and extend the auditor's headers to that block."""
    if trust_store is None:
        return await _evidence(parts, client.evidence), TrustAnchors(network_id=trusted)
    own = await trust_store.at(client)
    for _ in range(TIP_TRIES):
        evidence = await _evidence(parts, client.evidence)
        proofs = [part.evidence for part in evidence.parts]
        if not is_up_to_date(own, proofs):
            own = await trust_store.follow(client, genesis_of(proofs[0]))
        if is_up_to_date(own, proofs):
            break
    return evidence, own


async def _explain_absence(error: NotFoundError, client: NodeApi, trust_store: TrustStore | None) -> None:
    """Add to `error` that the node is behind. Raise NoTrustAnchor if its chain conflicts with the checkpoint."""
    if trust_store is None:
        return
    own = await trust_store.at(client)
    refuse_conflict(own)
    if own.node is not None and own.seen is not None and own.is_ahead_of(own.node.height):
        error.message += f"; {behind(own.node.height, own.seen).text}"


async def _evidence(
    parts: Sequence[_ListedPart], download: Callable[[bytes, int], Awaitable[bytes]]
) -> BatchEvidence:
    found = []
    for part in parts:
        try:
            proof = Evidence.decode(await download(part.pixel_hash, part.registration))
        except NotFoundError as error:
            raise BatchPruned(part.id) from error
        if proof.batch.statement.id != part.id:
            raise ProofError("batch", expected=part.id.hex(), got=proof.batch.statement.id.hex())
        found.append(
            PartEvidence(
                evidence=proof,
                records=part.records,
                seed=part.seed,
                withdrawn=part.withdrawn,
                erased=part.erased,
            )
        )
    return BatchEvidence(parts=tuple(found))


async def _list_withdrawals(client: NodeApi, part: bytes) -> tuple[frozenset[int], frozenset[int]]:
    """Return the positions of a part's withdrawn images, and those of its erased images."""
    answer = Fields.of("withdrawals", await client.get(f"/v1/batches/{part.hex()}/withdrawals"))
    return frozenset(answer.numbers("withdrawn")), frozenset(answer.numbers("erased"))
