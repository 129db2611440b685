"""After a key rotation, moves the images that still await registration from the old key's queue to the new key's.

Once `facechain key rotate` has replaced a signing key, that key can register nothing. Its queued images move
within the data directory, and keep their watermark numbers and any registrations that they already have. An
image is copied before it is deleted, and is never copied twice, so a crash loses and repeats nothing.

    outbox/marking/KEY/predecessors    the public keys that KEY has replaced, 32 bytes each
"""

import logging
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.archive import archive_marked
from facechain.client.submitting.outbox.marking_queues import DATABASE
from facechain.client.submitting.outbox.store import HASH_BYTES, Outbox
from facechain.client.submitting.removals.pending_erasures import PendingErasures
from facechain.system.files.atomic_write import write_durably

from .queue import ImageQueue, delivery_lock, keys_with_backlog

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

FILE: Final = "predecessors"
IMAGES_AT_ONCE: Final = 1_000
"""How many queued images are moved from a replaced signing key's queue to the new key's in one transaction.

The limit does not apply to images that already form a batch, which moves as a whole.
"""

_log: Final = logging.getLogger("facechain.marking")


def saved_predecessors(folder: Path) -> tuple[bytes, ...]:
    """Return the older public keys that a signing key has replaced through key rotation, as saved on disk.

    `folder` holds that signing key's queue of images. The result is empty if nothing is saved there.
    """
    try:
        saved = (folder / FILE).read_bytes()
    except FileNotFoundError:
        return ()
    return tuple(saved[at : at + HASH_BYTES] for at in range(0, len(saved), HASH_BYTES))


class KeyLineage:
    """A public signing key, and the older keys that it has replaced through key rotation, as a node reported them."""

    def __init__(self, folder: Path, api: NodeApi, public: bytes) -> None:
        """Start with the older keys that are saved in `folder`, the folder of the image queue of the key `public`."""
        self._folder = folder
        self._api = api
        self.keys: tuple[bytes, ...] = (public, *saved_predecessors(folder))
        """The current public key, followed by the older keys that it has replaced through key rotation, newest first."""
        self._is_complete = len(self.keys) > 1

    async def learn(self) -> tuple[bytes, ...]:
        """Return the current public key, followed by the older keys that it has replaced through key rotation.

        Unless the older keys are already known, they are fetched from the node and saved.
        """
        # Only a key without a role can gain a predecessor.
        if not self._is_complete:
            has_role = bool((await self._api.account(self.keys[0])).roles)
            if earlier := await predecessors(self._api, self.keys[0]):
                await in_thread(write_durably, self._folder / FILE, b"".join(earlier))
            self.keys, self._is_complete = (self.keys[0], *earlier), has_role or bool(earlier)
        return self.keys

    def folders(self) -> list[Path]:
        """Return the folders for the image queues of the current key and of the older keys that it has replaced.

        The folders need not exist.
        """
        return [self._folder, *(self._folder.with_name(key.hex()) for key in self.keys[1:])]

    def may_inherit(self) -> bool:
        """Return whether the data directory may hold queued images of an older key that the current key has replaced.

        While the replaced keys are not known, the queued images of any other key count.
        """
        if self._is_complete:
            return any((folder / DATABASE).exists() for folder in self.folders()[1:])
        try:
            return any(key != self.keys[0] for key in keys_with_backlog(self._folder.parents[2]))
        except OSError, CheckFailedError:  # the unreadable queue may be that of any key
            return True


async def take_over(queue: ImageQueue, lineage: KeyLineage) -> None:
    """Move the images that are queued for registration under replaced (rotated) keys into the current key's `queue`.

    The caller must hold that queue's `delivery_lock`.
    """
    for folder in lineage.folders()[1:]:
        if (folder / DATABASE).exists():
            with closing(await in_thread(ImageQueue.open, folder, issues_numbers=False)) as old:
                if await in_thread(old.count):
                    async with delivery_lock(folder):
                        moved = await in_thread(_move, old, queue)
                    _log.info("Took over %d marked images from the rotated key %s", moved, folder.name)


def _move(old: ImageQueue, new: ImageQueue) -> int:
    """Move all images from one registration queue to another, and return how many there were.

    Their files that await upload move too, as do the user's pending requests to erase them.
    """
    # Drop the old key's signed batches. Those that the node already has are found again by their records.
    for batch in Outbox(old.folder).batches():
        archive_marked(batch, None)
    erased, moved = PendingErasures(old.folder), 0
    while images := _next_images(old):
        digests = {image[0]: image[7] for image in images}
        withheld = erased.hashes().intersection(digests.values())
        for digest in withheld:
            PendingErasures(new.folder).add(digest)
        copies = _copy(images, new)
        for image, digest in digests.items():
            if digest not in withheld:
                for (content,) in old.rows("SELECT content FROM files WHERE image = ?", (image,)):
                    new.add_file(copies[image], content)
        old.remove_images(list(digests))
        moved += len(images)
    return moved


def _next_images(queue: ImageQueue) -> list[tuple[Any, ...]]:
    """Return the database rows of the next images to move to another key's queue.

    These are the images of the oldest batch or, if there is no batch, the oldest `IMAGES_AT_ONCE` images.
    """
    whole = queue.rows("SELECT * FROM images WHERE batch = (SELECT min(batch) FROM images) ORDER BY id")
    return whole or queue.rows("SELECT * FROM images ORDER BY id LIMIT ?", (IMAGES_AT_ONCE,))


def _copy(images: list[tuple[Any, ...]], queue: ImageQueue) -> dict[int, int]:
    """Insert `images`, which are database rows from another key's queue, into `queue`. Skip those that it already has.

    Return a mapping from each image's id in the other queue to its id in `queue`.
    """
    copies: dict[int, int] = {}
    first = 0
    with queue.transaction() as db:
        for image, *row, batch, statement, record in images:
            known = db.execute(
                "SELECT id FROM images WHERE file_hash = ? AND kind = ?", (row[6], row[0])
            ).fetchone()
            if known is not None:
                copies[image] = known[0]
                continue
            insert = "INSERT INTO images VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, NULL, ?, ?)"
            copies[image] = db.execute(insert, (*row, statement, record)).lastrowid or 0
            db.execute("UPDATE counter SET images = images + 1")
            # A batch has the id of its first image, negated for a file that was sent again.
            if batch is not None:
                first = first or copies[image]
                db.execute(
                    "UPDATE images SET batch = ? WHERE id = ?",
                    (first if batch > 0 else -first, copies[image]),
                )
    return copies
