"""Deletes uploaded images and attachments whose batch never reached the chain or has left it, to free their space.

An upload may be the only copy, so deletion is cautious. Its age is measured by the tip's timestamp instead of
the clock, and a node that is catching up deletes nothing. A file must be unregistered in two consecutive
sweeps, because during a reorganisation its batch may be neither on the chain nor in the mempool. After a
restore, the sweeps pause, so that authors have time to send their lost batches again.
"""

import asyncio
import logging
import math
from itertools import cycle
from typing import Final

from facechain.consensus.payloads import ImageBatch
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.image_store.due.attachment_status import DueDeletion
from facechain.node.image_store.due.label_status import parts_of

log = logging.getLogger(__name__)

DAY_SECONDS: Final = 86_400
KEPT_SECONDS: Final = 7 * DAY_SECONDS
KEPT_AFTER_RESTORE_SECONDS: Final = 30 * DAY_SECONDS
PARTS: Final = 256
"""Number of steps into which the daily search for unregistered uploaded images is divided.

Each step covers the files whose hashes begin with one particular byte.
"""
PART_SECONDS: Final = DAY_SECONDS / PARTS


async def sweep_uploads(context: ApiContext, objects: ImageFileStore) -> None:
    """Run until cancelled, checking each uploaded image once a day and deleting those that no batch registers."""
    suspects: dict[int, set[bytes]] = {}
    label_suspects: dict[int, set[bytes]] = {}
    for first in cycle(range(PARTS)):
        await asyncio.sleep(PART_SECONDS)
        try:
            if removed := await sweep_part(context, objects, first, suspects):
                log.info("deleted %d uploaded images that are not registered in any batch", removed)
            if removed := await sweep_labels(context, objects, first, label_suspects):
                log.info("deleted the attachments of %d batches that are erased or not on the chain", removed)
        except Exception:
            log.exception("could not look for uploaded images that are not registered in any batch")


def _sweeps_before(context: ApiContext, snapshot: ChainSnapshot) -> float:
    """Return the Unix time before which an unregistered file must have arrived in order to be deleted."""
    now_s, restored = snapshot.tip.header.time_ms / 1_000, context.config.last_restore_file
    # Newer uploads are kept too, because a change of owner makes every file look new.
    if restored and restored.exists() and now_s < restored.stat().st_mtime + KEPT_AFTER_RESTORE_SECONDS:
        return -math.inf
    return now_s - KEPT_SECONDS


async def sweep_part(
    context: ApiContext, objects: ImageFileStore, first: int, suspects: dict[int, set[bytes]]
) -> int:
    """Delete old uploaded images that are not registered in any batch, and return how many were deleted.

    Only files whose hash begins with the byte `first` are examined. A file is deleted only if the previous
    call for that byte also found it unregistered. `suspects` carries those files from one call to the next,
    and is updated.

    The mempool is read before the chain, so that a batch which is mined in between is not missed.
    """
    before = suspects.pop(first, set())
    if context.node.status().syncing:
        return 0
    promises = objects.promises
    waiting = [*context.pooled_batches(public=True), *context.pooled_batches(public=False)]

    def sweep(snapshot: ChainSnapshot) -> int:
        old = objects.uploaded_before(_sweeps_before(context, snapshot), first=first)
        stray = {digest for digest in old if not snapshot.chain.claims_of_file(digest, limit=1)}
        if not stray:
            return 0
        for payload in waiting:
            stray.difference_update(ImageBatch.decode(payload).records.file_hashes())
        suspects[first] = stray - before
        return objects.remove(stray & before, promises=promises)

    return await context.reader.view(sweep)


async def sweep_labels(
    context: ApiContext, objects: ImageFileStore, first: int, suspects: dict[int, set[bytes]]
) -> int:
    """Delete attached files whose batch is not on the chain, as `sweep_part` does for images.

    Only batches whose id starts with the byte `first` are examined. Erasures are also applied again, because
    a restored node may have learned of some parts of a batch only after the erasure.
    """
    before, attached = suspects.pop(first, set()), objects.files.attached
    if context.node.status().syncing:
        return 0
    held = {batch for batch in await context.reader.run(attached.batches) if batch[0] == first}
    held = {batch for batch in held if context.node.pool.get_by_id(batch) is None}
    if not held:
        return 0

    def find(snapshot: ChainSnapshot) -> tuple[set[bytes], list[DueDeletion]]:
        chain = snapshot.chain
        old = held.intersection(attached.written_before(_sweeps_before(context, snapshot)))
        groups = (parts_of(chain, snapshot.catalogue, batch) for batch in held)
        erased = [DueDeletion.read(chain, parts) for parts in groups if any(map(chain.erasures_of, parts))]
        return {batch for batch in old if chain.place_of(batch) is None}, erased

    stray, due = await context.reader.view(find)
    suspects[first] = stray - before
    return await context.reader.transfer(
        lambda: attached.remove(stray & before) + sum(item.carry_out(attached) for item in due)
    )
