"""Removes from the outbox the batches that a producer has deleted with `--keep`, once the chain cannot lose them.

The outbox has a batch so that it can be sent again. That is never needed once a checkpoint covers it. A network
without checkpoints would make the outbox grow for ever, so there a batch goes when it is `SETTLED_BLOCKS` deep.
Batches that are unfinished or have left the chain stay, and so do erasures and the stages of models.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....consensus.enums_and_permissions import StageType
from ..base.asyncio_bridge import in_thread
from ..base.errors import ClientError, RefusedError
from .deletion import DAMAGE, Delivered, reason_to_keep
from .lost_batches import batch_height, is_final

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi
    from .outbox import Outbox, OutboxBatch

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
        """Remove the settled batches whose folders are gone. If the node cannot tell, they wait for the next call."""
        with suppress(ClientError):
            status, pruned = (await client.status()).content, 0
            final = (status.get("checkpoint") or {}).get("height", 0)
            settled = max(final, status["height"] - SETTLED_BLOCKS)
            for group in await in_thread(self.outbox.groups):
                with suppress(RefusedError, *DAMAGE):
                    batch = Delivered.of_receipt(group) if self._is_deleted(group) else None
                    if batch is None or batch.network.hex() != status["network_id"]:
                        continue
                    batch = await _on_chain(client, group, batch, settled)
                    if reason_to_keep(batch, None) is None:
                        await in_thread(self._remove, group)
                        pruned += 1
                    elif batch.is_registered:  # the others are newer
                        return
                    if pruned == PRUNED_AT_ONCE_MAX:
                        return

    def _is_deleted(self, group: OutboxBatch) -> bool:
        if group.path not in self._folders:
            path = Path(group.draft().path)
            self._folders[group.path] = path if self.is_own(path) else None
        folder = self._folders[group.path]
        return folder is not None and not folder.exists()

    def _remove(self, group: OutboxBatch) -> None:
        """Delete a batch, and first the notes of its own stages, which begin with its generation."""
        draft, network = group.draft(), bytes.fromhex((group.receipt() or {})["network_id"])
        for number, stage in reversed(list(enumerate(draft.stages))):
            if stage.stage_type not in {StageType.GENERATION, StageType.FILTER, StageType.CLUSTERING}:
                break
            if (signed := group.statement(f"stage-{number:04d}")) is not None:
                self.outbox.drop_stage(network, signed.author, signed.payload)
        group.drop()
        self._folders.pop(group.path, None)


async def _on_chain(client: NodeApi, group: OutboxBatch, batch: Delivered, settled_height: int) -> Delivered:
    """Add to what a receipt says whether the chain still has the batch, and whether it can lose it."""
    height = 0 if is_final(group) else await batch_height(client, batch.parts)
    if height is None:
        return replace(batch, is_registered=False)
    return replace(batch, is_settled=height <= settled_height)
