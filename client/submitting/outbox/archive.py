"""Archives the outbox entries of batches that a producer has deleted, so that their links survive a restore.

A link names a signed statement, and restoring a backup can take even a final statement off the chain. An
entry is moved here unchanged, and moved back if the node has lost its batch. A producer's round normally
reads only the newest entry. The confirmed batches of marking clients are kept here too.

    outbox/archive/v1/NETWORK/HEIGHT-BYTES-NAME/    the former outbox/groups/NAME/

HEIGHT is the height of the batch's block, and BYTES is the entry's size on disk.
"""

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.client.base.errors import RefusedError
from facechain.system.files.atomic_write import sync_folder
from facechain.system.files.synced import make_folders

from .store import PRIVATE_MODE, Outbox, OutboxBatch, shared_outbox

FOLDER: Final = "archive/v1"
ARCHIVE_BYTES_MAX: Final = 256 * 2**20
"""The disk space limit for one network's entries, enough for about 1,000 batches of 1,000 images."""
DISK_BLOCK_BYTES: Final = 4_096
_ENTRY: Final = re.compile(r"[0-9]{12}-[0-9]+-[0-9a-f]+")


class OutboxArchive:
    """The archived batches of one network."""

    def __init__(self, outbox: Outbox, network: bytes) -> None:
        self._batches_folder = outbox.root / "groups"
        self._folder = outbox.root / FOLDER / network.hex()

    def newest_first(self) -> list[OutboxBatch]:
        return _entries(self._folder, "*")

    def add(self, batch: OutboxBatch, height: int) -> None:
        """Move a batch here from the outbox. Raise RefusedError if another process is working on it."""
        blocks = 1 + sum(-(-path.stat().st_size // DISK_BLOCK_BYTES) for path in batch.path.iterdir())
        make_folders(self._folder, mode=PRIVATE_MODE)
        _move(batch, self._folder / f"{height:012d}-{blocks * DISK_BLOCK_BYTES}-{batch.path.name}")

    def newest_height(self) -> int:
        return max((int(batch.path.name.split("-")[0]) for batch in self.newest_first()), default=0)

    def trim(self) -> None:
        """Delete the oldest batches until the archive fits into `ARCHIVE_BYTES_MAX`.

        Batches that registered a model are deleted last, because other batches refer to that model.
        """
        used_bytes = 0
        for batch in sorted(
            self.newest_first(), key=lambda item: not (item.path / "stage-0000.statement").exists()
        ):
            used_bytes += int(batch.path.name.split("-")[1])
            if used_bytes > ARCHIVE_BYTES_MAX:
                batch.drop()

    def take_back(self, batch: OutboxBatch) -> None:
        """Move an archived batch back into the outbox."""
        make_folders(self._batches_folder)
        with suppress(FileNotFoundError):  # another process has moved it
            _move(batch, self._batches_folder / batch.path.name.split("-")[2])


def archive_marked(batch: OutboxBatch, height: int | None) -> None:
    """Move a marking client's batch into its data directory's archive, or delete it if no node has had all of it.

    Without a `height`, the batch counts as the newest.
    """
    if batch.batch_id() is None:
        batch.drop()
        return
    archive = OutboxArchive(Outbox(shared_outbox(batch.path.parents[1])), batch.draft().network or b"")
    archive.add(batch, archive.newest_height() + 1 if height is None else height)
    with suppress(FileNotFoundError, RefusedError):  # another process is trimming it
        archive.trim()


def with_archived(outbox: Outbox) -> list[OutboxBatch]:
    """Return every batch that could be sent again: those in the outbox, and the archived ones of all networks."""
    return [*outbox.batches(), *_entries(outbox.root / FOLDER, "*/*")]


def _entries(folder: Path, pattern: str) -> list[OutboxBatch]:
    paths = (path for path in folder.glob(pattern) if _ENTRY.fullmatch(path.name))
    return [OutboxBatch(path) for path in sorted(paths, key=lambda path: path.name, reverse=True)]


def _move(batch: OutboxBatch, target: Path) -> None:
    """Move an outbox entry to `target`.

    `target` already exists if the batch was submitted again. In that case, only the statements and withdrawal
    markers that it lacks are moved, and the rest of the entry is deleted.
    """
    is_duplicate = target.exists()
    with batch.locked():
        if is_duplicate:
            for path in list(batch.path.iterdir()):
                if path.suffix in {".statement", ".withdrawn"} and not (target / path.name).exists():
                    path.rename(target / path.name)
            sync_folder(target)
        else:
            batch.path.rename(target)
    sync_folder(target.parent)
    sync_folder(batch.path.parent)
    if is_duplicate:
        batch.drop()
