"""Finds a batch's file list for routes, zips and pages, and decides which attached files they may serve.

The decisions come from `FileRule`. Calls block, so make them in an executor.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import ListedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.due.attachment_status import AttachingBatch
from facechain.node.image_store.due.file_rule import NO_UPLOADS, FileRule
from facechain.node.image_store.storage.stored_list import FolderOverview, StoredList
from facechain.system.errors import FileRejected
from facechain.system.files.text_decoding import decode_text

README_BYTES: Final = 2**16


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedFolder:
    """A batch's file list on this node's disk."""

    attaching: AttachingBatch
    recorded: RecordedFile
    objects: ImageFileStore

    @property
    def batch(self) -> bytes:
        return self.attaching.id

    @property
    def stored_list(self) -> StoredList:
        return StoredList(path=self.objects.files.attached.path(self.batch, self.recorded.digest))

    def overview(self) -> FolderOverview | None:
        """Return the list's totals and first lines, or None if it is malformed or damaged."""
        with suppress(FileRejected, OSError):
            return self.stored_list.overview()
        return None

    def unlisted(self, files: Sequence[RecordedFile]) -> list[RecordedFile]:
        """Return the files that the file list does not name as attachments.

        If the list is malformed or missing, all files are returned.
        """
        with suppress(FileRejected, OSError):
            attached = self.stored_list.attached()
            return [file for file in files if file not in attached]
        return list(files)

    def holds(self, file: ListedFile) -> bool:
        """Return whether this node has an attachment at its full length."""
        return self.objects.files.attached.holds(self.batch, file.content)

    def readme_text(self) -> str | None:
        """Return the start of the author's README as plain text, or None if this node serves none."""
        overview, stored = self.overview(), self.objects.files.attached
        if overview is None or (file := overview.readme) is None:
            return None
        if self.objects.hides(file.digest) or stored.is_image(self.batch, file.digest):
            return None
        data = (stored.piece(self.batch, file.digest, 0) or b"")[:README_BYTES]
        return decode_text(data, "replace") or None


def served_folder(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[bytes]
) -> ServedFolder | None:
    """Return the file list of the batch with these parts.

    Return None if `parts` is incomplete or the batch has no file list. Also return None if this node lacks
    the list or does not serve it.
    """
    batch, kind = AttachingBatch.read(snapshot.chain, parts), AttachmentKind.FILE_LIST
    if objects is None or batch is None or len(parts) != batch.header.part_count:
        return None
    if not is_served(snapshot, objects, batch, kind):
        return None
    if not objects.files.attached.has(batch.id, batch.recorded[kind].digest):
        return None
    return ServedFolder(attaching=batch, recorded=batch.recorded[kind], objects=objects)


def file_rule(snapshot: ChainSnapshot, objects: ImageFileStore | None = None) -> FileRule:
    """Return the rule that decides which attached files this node hands out."""
    return FileRule(
        chain=snapshot.chain,
        states=snapshot.files,
        groups=snapshot.catalogue,
        uploads=NO_UPLOADS if objects is None else objects.files,
        hidden_ids=snapshot.hidden_ids,
        has_marker=snapshot.hidden_files.has_marker if objects is None else objects.hides,
    )


def is_served(
    snapshot: ChainSnapshot, objects: ImageFileStore, batch: AttachingBatch, kind: AttachmentKind
) -> bool:
    """Apply `FileRule.is_served`."""
    return file_rule(snapshot, objects).is_served(batch, kind)
