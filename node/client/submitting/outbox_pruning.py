"""Removes from the outbox the batches that a producer has deleted with `--keep`, once the chain cannot lose them.

The outbox has a batch so that it can be sent again. That is never needed once a checkpoint covers it. A network
without checkpoints would make the outbox grow for ever, so there a batch goes when it is `SETTLED_BLOCKS` deep.
Batches that are unfinished or have left the chain stay, and so do erasures and the stages of models.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....consensus.base.errors import DecodeError
from ....consensus.enums_and_permissions import StageType
from ..base.asyncio_bridge import in_thread
from ..base.errors import CheckFailedError, ClientError, RefusedError
from .delivery import KEPT_BACK
from .lost_batches import batch_height, is_final

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi
    from .outbox import Outbox, OutboxBatch

SETTLED_BLOCKS: Final = 10_000
"""A week of a standard network's blocks."""
PRUNED_AT_ONCE_MAX: Final = 200
"""Most batches removed in one round, so that an outbox of years does not delay the next batch."""

_DAMAGE: Final = (CheckFailedError, DecodeError, OSError, KeyError, TypeError, ValueError)


@dataclass(frozen=True, slots=True, kw_only=True)
class OutboxPruner:
    """Prunes one producer's batches. The user's other submissions are left alone."""

    outbox: Outbox
    is_own: Callable[[Path], bool]
    """Says whether a path is that of one of the producer's batch folders."""
    _foreign: set[Path] = field(default_factory=set)

    async def prune(self, client: NodeApi) -> None:
        """Remove the settled batches whose folders are gone. If the node cannot tell, they wait for the next call."""
        with suppress(ClientError):
            status, pruned = (await client.status()).content, 0
            final = (status.get("checkpoint") or {}).get("height", 0)
            settled = max(final, status["height"] - SETTLED_BLOCKS)
            for group in await in_thread(self.outbox.groups):
                with suppress(RefusedError, *_DAMAGE):
                    receipt = group.receipt() if self._is_deleted(group) else None
                    if (
                        not receipt
                        or not receipt["complete"]
                        or receipt["network_id"] != status["network_id"]
                    ):
                        continue
                    if (height := 0 if is_final(group) else await batch_height(client, receipt)) is None:
                        continue
                    if height > settled or pruned == PRUNED_AT_ONCE_MAX:  # the others are newer
                        return
                    await in_thread(self._remove, group)
                    pruned += 1

    def _is_deleted(self, group: OutboxBatch) -> bool:
        if group.path in self._foreign:
            return False
        if not self.is_own(path := Path(group.draft().path)):
            self._foreign.add(group.path)
            return False
        return not path.exists()

    def _remove(self, group: OutboxBatch) -> None:
        """Delete a batch, and first the notes of its own stages, which begin with its generation."""
        draft, network = group.draft(), bytes.fromhex((group.receipt() or {})["network_id"])
        for number, stage in reversed(list(enumerate(draft.stages))):
            if stage.stage_type not in {StageType.GENERATION, StageType.FILTER, StageType.CLUSTERING}:
                break
            if (signed := group.statement(f"stage-{number:04d}")) is not None:
                self.outbox.drop_stage(network, signed.author, signed.payload)
        group.drop()


def kept_back_batches(outbox: Outbox) -> dict[bytes, bool]:
    """Return for each public batch, by its manifest hash, whether it was only ever submitted without its files."""
    kept_back, uploaded = set[bytes](), set[bytes]()
    for group in outbox.groups():
        with suppress(*_DAMAGE):
            objects, draft = (group.receipt() or {})["objects"], group.draft()
            if draft.public:
                lacks_files = objects.get("skipped") == KEPT_BACK or (
                    objects.get("failed") and not draft.with_objects
                )
                (kept_back if lacks_files else uploaded).add(draft.manifest_hash)
    return dict.fromkeys(kept_back, True) | dict.fromkeys(uploaded, False)
