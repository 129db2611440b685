"""Prevents a second registration when a caller asks to label a file that is already labelled as AI-generated.

Such a file is returned unchanged. It is queued for registration all the same, because a node may not be
reachable to say whether it was ever registered. It joins a batch only after a node has said that it was not.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.lookups.publication import publication_of

from .queue import BatchKey, ImageQueue
from .queue_move_after_key_rotation import KeyLineage, take_over

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


async def check_resent_files(queue: ImageQueue, api: NodeApi, lineage: KeyLineage) -> None:
    """Decide whether to register each queued file that was already labelled as AI-generated when it was passed in.

    Such a file is dropped if the signing key, or an older key that it replaced, has already queued or
    registered it. Otherwise it is registered like any other. The caller must hold the queue's
    `delivery_lock`.
    """
    if not await in_thread(_resent, queue):
        return
    keys = await lineage.learn()
    # An unreadable queue of a predecessor must not hold up this one.
    with suppress(OSError, CheckFailedError):
        await take_over(queue, lineage)
    for image, file_hash, text in await in_thread(_resent, queue):
        kind = BatchKey.decode(text)
        if await in_thread(_is_queued, queue, file_hash, kind) or await _is_registered(
            api, file_hash, kind, keys
        ):
            await in_thread(queue.remove_images, [image])
        else:
            await in_thread(_release, queue, image)


async def _is_registered(api: NodeApi, file_hash: bytes, kind: BatchKey, keys: tuple[bytes, ...]) -> bool:
    """Return whether one of the public `keys` has already registered a file, so that it need not be registered again.

    A registration counts only if it makes at least as much of the image public as `kind.publication` would.
    """
    for claim in await api.file_registrations(file_hash):
        if claim.batch is None:  # the node has pruned it
            return True
        if claim.author in keys:
            batch = (await api.statement(claim.batch)).content.get("batch")
            if (
                not isinstance(batch, dict)
                or (await publication_of(api, batch)).openness >= kind.publication.openness
            ):
                return True
    return False


def _is_queued(queue: ImageQueue, file_hash: bytes, kind: BatchKey) -> bool:
    """Return whether the queue already has a regular entry that will register this file.

    An entry counts only if it makes at least as much of the image public as `kind.publication` would.
    """
    rows = queue.rows("SELECT kind FROM images WHERE file_hash = ? AND ifnull(batch, 1) > 0", (file_hash,))
    return any(BatchKey.decode(text).publication.openness >= kind.publication.openness for (text,) in rows)


def _resent(queue: ImageQueue) -> list[tuple[int, bytes, str]]:
    return queue.rows("SELECT id, file_hash, kind FROM images WHERE batch < 0")


def _release(queue: ImageQueue, image: int) -> None:
    with queue.transaction() as db:
        db.execute("UPDATE images SET batch = NULL WHERE id = ?", (image,))
