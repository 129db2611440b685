"""Loads a batch from the outbox for sending, and defines what the steps of its delivery share."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.submitting.outbox.batch_splitting import Part, split
from facechain.client.submitting.outbox.statement_signing import check_same_network
from facechain.client.submitting.receipts import StatementProgress
from facechain.client.submitting.removals.pending_erasures import PendingErasures
from facechain.client.submitting.upkeep.lost_batches import statement_slots
from facechain.client.submitting.uploads.upload_result import UploadResult

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
    from facechain.client.submitting.removals.shared_images import RemovedImages
    from facechain.consensus.params import Genesis
    from facechain.consensus.withhold_or_erase_requests import Publication
    from facechain.media.dataset.link import BatchLink


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedBatch:
    """A batch from the outbox, split into parts for one network, with what its earlier submissions achieved."""

    outbox: Outbox
    saved: OutboxBatch
    draft: Draft
    genesis: Genesis
    keys: Sequence[bytes]
    """The key that signs, followed by the earlier keys whose statements may be reused."""
    parts: tuple[Part, ...]
    was_signed: bool
    was_complete: bool
    given_link: str | None
    earlier_ids: Mapping[str, bytes]
    """The id that each statement had, by its slot."""
    earlier_upload: UploadResult

    def erased(self) -> dict[bytes, PendingErasures]:
        """Read the hashes of the files and parts that the user has erased, each with the set that records it."""
        sets = (PendingErasures(self.outbox.root, scope) for scope in (None, self.genesis.network_id))
        return {digest: erasures for erasures in sets for digest in erasures.hashes()}


async def prepare_batch(
    client: NodeApi, outbox: Outbox, saved: OutboxBatch, lineage: Sequence[bytes]
) -> PreparedBatch:
    """Load a saved batch, tie it to the node's network, and split it into parts that each fit into one statement.

    Raises RefusedError if the batch was first submitted to another network.
    """
    genesis, draft = await client.genesis(), await in_thread(saved.draft)
    check_same_network(client, genesis, draft.network, of="this batch")
    if draft.network is None:
        await in_thread(saved.set_network, genesis.network_id)
    return await in_thread(_load, outbox, saved, lineage, genesis)


def _load(outbox: Outbox, saved: OutboxBatch, lineage: Sequence[bytes], genesis: Genesis) -> PreparedBatch:
    draft, receipt = saved.draft(), saved.receipt()
    return PreparedBatch(
        outbox=outbox,
        saved=saved,
        draft=draft,
        genesis=genesis,
        keys=draft.keys_in(lineage),
        parts=split(draft, saved.records(), saved.phashes(), genesis.params),
        was_signed=saved.statement("part-0000") is not None,  # a run that was killed leaves no receipt
        was_complete=bool(receipt and receipt["complete"]),
        given_link=saved.given_link(),
        earlier_ids={slot: bytes.fromhex(name) for name, slot in statement_slots(saved).items()},
        earlier_upload=UploadResult.from_json(receipt["objects"]) if receipt else UploadResult(),
    )


@dataclass(slots=True, kw_only=True)
class BatchProgress:
    """What the node has said about a batch so far. It is updated in place, so that a failure has a receipt too."""

    stages: tuple[StatementProgress, ...]
    parts: tuple[StatementProgress, ...]
    author: bytes
    """The key that signed the parts, which may be a successor of the draft's."""
    removed: dict[int, RemovedImages] = field(default_factory=dict)
    """For each part, which of its images are already withdrawn or erased."""
    reused_publication: Publication | None = None
    """How public the batch is, if it reuses a registration that is more public than its draft."""
    link: BatchLink | None = None
    author_name: str | None = None
    warnings: list[str] = field(default_factory=list)

    @classmethod
    def of(cls, batch: PreparedBatch) -> BatchProgress:
        """Return the progress of a batch about which the node has not been asked yet."""
        stages = (
            StatementProgress(slot=f"stage-{number:04d}", label=stage.label)
            for number, stage in enumerate(batch.draft.stages)
        )
        parts = (
            StatementProgress(
                slot=f"part-{part.index:04d}",
                label=f"part {part.index + 1} of {len(batch.parts)}",
                images=len(part.payload.records),
            )
            for part in batch.parts
        )
        return cls(stages=tuple(stages), parts=tuple(parts), author=batch.draft.author)
