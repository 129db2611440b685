"""Finds the batches in the outbox from which a withdrawal or an erasure could take images.

The node cannot name these batches, because it does not have them, but `submit --resume` will sign them.
"""

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.upkeep.lost_batches import lost_among, statement_slots
from facechain.consensus.base.errors import DecodeError
from facechain.media.dataset.file_list import FileList

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch

_DAMAGED: Final = (CheckFailedError, DecodeError, OSError)
"""A damaged batch cannot be sent, so it loses nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingBatch:
    """A batch that resuming would send."""

    saved: OutboxBatch
    draft: Draft

    def hashes(self, *, with_attached: bool) -> set[bytes]:
        """Read the pixel hashes of the images, and with `with_attached` also the hashes of the attached files."""
        with suppress(*_DAMAGED):
            found = set(self.saved.records().pixel_hashes())
            if with_attached and (listed := self.saved.file_list()) is not None:
                found.update(file.digest for file in FileList.of(listed).attachments())
            return found
        return set()


async def waiting_batches(client: NodeApi, outbox: Outbox, parts: Container[bytes]) -> list[WaitingBatch]:
    """Return the batches that were never sent in full, or that the node has lost. The batch of `parts` is left out."""
    network, saved = (await client.status()).network_id, await in_thread(outbox.batches)
    lost = await lost_among(client, saved, network)
    return await in_thread(list, _waiting(saved, lost, network, parts))


def _waiting(
    saved: Sequence[OutboxBatch], lost: Container[OutboxBatch], network: bytes, parts: Container[bytes]
) -> Iterator[WaitingBatch]:
    for batch in saved:
        with suppress(*_DAMAGED):
            if batch.batch_id() is not None and batch not in lost:
                continue
            if any(batch.path.glob("*.withdrawn")):  # resuming refuses it
                continue
            if any(bytes.fromhex(name) in parts for name in statement_slots(batch)):
                continue
            if (draft := batch.draft()).network in {None, network}:
                yield WaitingBatch(saved=batch, draft=draft)
