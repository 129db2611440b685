"""Decides which attached files this node hands out, and reads a batch's file list for routes, zips and pages.

Calls block, so make them in an executor.
"""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final

from ....media.dataset.attachments import AttachmentKind, RecordedFile
from ....media.dataset.file_list import FileList, FolderSummary, ListedFile, summarize
from ....media.errors import FileRejected
from ...image_store.attached_files import has_hash
from ...image_store.attachment_status import AttachingBatch, withholds_image
from ..base.chain_snapshot import ChainSnapshot
from ..base.image_file_storage import ImageFileStore

SHOWN_FILES: Final = 200
README_BYTES: Final = 2**16
OVERVIEWS_KEPT: Final = 128
INDEXES_KEPT: Final = 8
"""The number of lists whose attachments stay in memory for uploads, with 40 bytes for each."""

_README_NAMES: Final = frozenset(map(str.lower, ("README", "README.md", "README.rst", "README.txt")))
_READING: Final = threading.Lock()
"""Lets concurrent requests wait for one reading of a long list."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderOverview:
    """What a page shows of a file list."""

    summary: FolderSummary
    first: tuple[ListedFile, ...]
    attachments: tuple[ListedFile, ...]
    """Like `first`, at most `SHOWN_FILES`."""
    readme: ListedFile | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedFolder:
    """A batch's file list on this node's disk."""

    batch: bytes
    recorded: RecordedFile
    objects: ImageFileStore

    @property
    def path(self) -> Path:
        return self.objects.files.attached.path(self.batch, self.recorded.digest)

    @property
    def files(self) -> FileList:
        return _list_at(self.path)

    def overview(self) -> FolderOverview | None:
        """Return the list's totals and first lines, or None if it is malformed or damaged."""
        with _READING, suppress(OSError):
            return _overview(self.path)
        return None

    def unlisted(self, files: Sequence[RecordedFile]) -> list[RecordedFile]:
        """Return those files that are no attachments of the list. A malformed or missing list has none."""
        index: Mapping[bytes, bytearray] = {}
        with suppress(OSError):
            index = _attachment_index(self.path)
        return [file for file in files if file.packed() not in index.get(file.digest[:2], b"")]

    def holds(self, file: ListedFile) -> bool:
        """Return whether this node has an attachment at its full length."""
        stored = self.objects.files.attached
        if not file.size_bytes:
            return True
        return stored.size_of(self.batch, file.digest) == file.size_bytes and stored.has(
            self.batch, file.digest
        )

    def readme_text(self) -> str | None:
        """Return the start of the author's README as plain text, or None if this node serves none."""
        overview, stored = self.overview(), self.objects.files.attached
        if overview is None or (file := overview.readme) is None:
            return None
        if self.objects.hides(file.digest) or stored.is_image(self.batch, file.digest):
            return None
        data = (stored.piece(self.batch, file.digest, 0) or b"")[:README_BYTES]
        return data.decode(_encoding_of(data), errors="replace") or None


def served_folder(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, parts: Sequence[bytes]
) -> ServedFolder | None:
    """Return the file list of a whole batch. None if it has none, or if this node lacks it or does not hand it out."""
    batch, kind = AttachingBatch.read(snapshot.chain, parts), AttachmentKind.FILE_LIST
    if objects is None or batch is None or len(parts) != batch.header.part_count:
        return None
    if not is_served(snapshot, objects, batch, kind):
        return None
    if not objects.files.attached.has(batch.id, batch.recorded[kind].digest):
        return None
    return ServedFolder(batch=batch.id, recorded=batch.recorded[kind], objects=objects)


def is_served(
    snapshot: ChainSnapshot, objects: ImageFileStore, batch: AttachingBatch, kind: AttachmentKind
) -> bool:
    """Return whether this node hands out a batch's files of one kind, if it has them."""
    if kind not in batch.recorded or is_hidden(snapshot, objects, batch, kind):
        return False
    return batch.why_gone(snapshot.chain, snapshot.files, kind) is None


def is_hidden(
    snapshot: ChainSnapshot, objects: ImageFileStore, batch: AttachingBatch, kind: AttachmentKind
) -> bool:
    """Return whether the operator has hidden a batch, its recorded file of this kind, or the stage of its list."""
    if kind is not AttachmentKind.LABELS and batch.header.clustering in snapshot.hidden_ids:
        return True
    return batch.id in snapshot.hidden_ids or objects.hides(batch.recorded[kind].digest)


def is_withheld(snapshot: ChainSnapshot, objects: ImageFileStore, batch: bytes, digest: bytes) -> bool:
    """Return whether an attachment is hidden, or is an image that is registered and no longer or not published.

    Anybody can register any hash, so the chain has no say about a stored file that is no image.
    """
    if objects.hides(digest):
        return True
    if not withholds_image(snapshot.chain, batch, digest, snapshot.files.status(snapshot.chain, digest)):
        return False
    stored = objects.files.attached
    return stored.is_image(batch, digest) or not stored.has(batch, digest)


def _encoding_of(text: bytes) -> str:
    if text.startswith((b"\xff\xfe", b"\xfe\xff")):
        return "utf-16"
    try:
        text.decode()
    except UnicodeDecodeError as error:
        if error.end < README_BYTES:  # otherwise, the last character was only cut
            return "cp1252"
    return "utf-8-sig"


def _list_at(path: Path) -> FileList:
    return FileList(lambda: path.open("rb"))


def _intact_list(path: Path) -> FileList:
    """Raise OSError for a damaged list, so that no cache remembers what it says."""
    if not has_hash(path, bytes.fromhex(path.name)):
        raise OSError(f"{path} is missing or damaged")
    return _list_at(path)


@lru_cache(maxsize=OVERVIEWS_KEPT)
def _overview(path: Path) -> FolderOverview | None:
    first, attachments, readmes = list[ListedFile](), list[ListedFile](), list[ListedFile]()

    def noted() -> Iterator[ListedFile]:
        for file in _intact_list(path):
            if len(first) < SHOWN_FILES:
                first.append(file)
            if not file.is_image and len(attachments) < SHOWN_FILES:
                attachments.append(file)
            if not file.is_image and file.path.lower() in _README_NAMES:
                readmes.append(file)
            yield file

    try:
        summary = summarize(noted())
    except FileRejected:
        return None
    return FolderOverview(
        summary=summary, first=tuple(first), attachments=tuple(attachments), readme=next(iter(readmes), None)
    )


@lru_cache(maxsize=INDEXES_KEPT)
def _attachment_index(path: Path) -> Mapping[bytes, bytearray]:
    """Return the packed hashes and sizes of a list's attachments, by the first two bytes of the hash."""
    index: defaultdict[bytes, bytearray] = defaultdict(bytearray)
    try:
        for file in _intact_list(path).attachments():
            index[file.digest[:2]] += file.content.packed()
    except FileRejected:
        return {}
    return index
