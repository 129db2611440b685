"""Archives the outbox entries of batches that a producer has deleted with `--keep`.

An entry is archived once a checkpoint covers its batch, because then only restoring a backup can lose the
batch. On a network without checkpoints, the outbox would grow for ever, so there an entry is archived when
its batch is `SETTLED_BLOCKS` deep. The archive has a fixed size (see `outbox.archive`).

Batches that are unfinished or have left the chain stay in the outbox. So do erasures and the stages of
models.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, RefusedError
from facechain.client.submitting.outbox.archive import OutboxArchive
from facechain.consensus.enums_and_permissions import StageType

from .deletion import DAMAGE, Delivered, reason_to_keep
from .lost_batches import batch_height

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch

SETTLED_BLOCKS: Final = 10_000
"""A week of a standard network's blocks."""
PRUNED_AT_ONCE_MAX: Final = 200
"""Most batches removed in one round, so that an outbox of years does not delay the next batch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OutboxPruner:
    """Prunes one producer's batches. The user's other submissions are left alone."""

    outbox: Outbox
    is_own: Callable[[Path], bool]
    """Says whether a path is that of one of the producer's batch folders."""
    _folders: dict[Path, Path | None] = field(default_factory=dict)
    """The batch folder of each entry that was read, or None if that is not one of the producer's."""

    async def prune(self, client: NodeApi) -> None:
        """Archive the settled batches whose folders have been deleted.

        If the node cannot report a batch's status, the batch is left for the next call.
        """
        with suppress(ClientError):
            status, pruned = (await client.status()).content, 0
            final = (status.get("checkpoint") or {}).get("height", 0)
            settled = max(final, status["height"] - SETTLED_BLOCKS)
            archive = OutboxArchive(self.outbox, bytes.fromhex(status["network_id"]))
            for saved in await in_thread(self.outbox.batches):
                with suppress(RefusedError, *DAMAGE):
                    batch = Delivered.of_receipt(saved) if self._is_deleted(saved) else None
                    if batch is None or batch.network.hex() != status["network_id"] or saved.is_being_resent:
                        continue
                    if (height := await batch_height(client, batch.parts)) is None:
                        continue
                    if reason_to_keep(replace(batch, is_settled=height <= settled), None) is None:
                        await in_thread(self._archive, archive, saved, height)
                        pruned += 1
                    elif batch.is_registered:  # the others are newer
                        break
                    if pruned == PRUNED_AT_ONCE_MAX:
                        break
            with suppress(OSError):
                await in_thread(archive.trim)

    def _is_deleted(self, batch: OutboxBatch) -> bool:
        if batch.path not in self._folders:
            path = Path(batch.draft().path)
            self._folders[batch.path] = path if self.is_own(path) else None
        folder = self._folders[batch.path]
        return folder is not None and not folder.exists()

    def _archive(self, archive: OutboxArchive, batch: OutboxBatch, height: int) -> None:
        """Archive a batch, after deleting the saved ids of its generation, filter and clustering stages.

        These stages belong to this batch alone, so no later batch refers to them.
        """
        draft, network = batch.draft(), bytes.fromhex((batch.receipt() or {})["network_id"])
        for number, stage in reversed(list(enumerate(draft.stages))):
            if stage.stage_type not in {StageType.GENERATION, StageType.FILTER, StageType.CLUSTERING}:
                break
            if (signed := batch.statement(f"stage-{number:04d}")) is not None:
                self.outbox.drop_stage(network, signed.author, signed.payload)
        archive.add(batch, height)
        self._folders.pop(batch.path, None)
