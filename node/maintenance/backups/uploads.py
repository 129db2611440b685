"""Determines which uploads a data directory or a backup should have, and which of them it lacks.

A file stays in the node's list of uploads after it has vanished from the disk. It is no longer expected once
it is erased on the chain, or once the operator has accepted its loss in one of the ways that `doctor`
describes.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.given_up import given_up_marker
from facechain.node.image_store.due.attachment_status import AttachingBatch
from facechain.node.image_store.due.label_status import parts_of
from facechain.node.image_store.storage.attached_files import FOLDER as ATTACHED_FOLDER
from facechain.node.image_store.storage.damaged_uploads import DamagedUploads
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.image_store.storage.upload_list import REPLACEMENT_TABLE, Location
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.maintenance.open_store import ReadOnlyStore
from facechain.node.proofs.file_serving_status import FileStates
from facechain.node.settings.data_dir import DataDir

_PATH: Final = re.compile(
    rf"objects/(?:[0-9a-f]{{2}}|{ATTACHED_FOLDER}/(?P<batch>[0-9a-f]{{64}}))/(?P<digest>[0-9a-f]{{64}})"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Upload:
    """An uploaded image, or a file that is attached to a batch."""

    digest: bytes
    batch: bytes | None = None
    """The id of the batch to which the file is attached, or None for an image."""

    @classmethod
    def at(cls, path: str) -> Self | None:
        """Return the upload that has this path in a data directory, or None if the path is that of another file."""
        found = _PATH.fullmatch(path)
        if found is None:
            return None
        batch = None if found["batch"] is None else bytes.fromhex(found["batch"])
        return cls(digest=bytes.fromhex(found["digest"]), batch=batch)

    @property
    def path(self) -> str:
        """The file's path in a data directory."""
        name = self.digest.hex()
        folder = name[:2] if self.batch is None else f"{ATTACHED_FOLDER}/{self.batch.hex()}"
        return f"objects/{folder}/{name}"

    def is_in(self, layout: DataDir) -> bool:
        """Return whether a data directory has this file. Its content is not checked."""
        return (layout.root / self.path).is_file()


class UnreadableListError(Exception):
    """The list of uploads is there, but is damaged or of an unknown format."""


def absent_uploads(layout: DataDir) -> set[Upload]:
    """Return the uploads that are missing from the data directory `layout`.

    A file is expected if it is in the list of uploads, or was set aside as damaged. Files in a bucket do not
    count. Raises UnreadableListError.
    """
    aside = DamagedUploads(layout.objects)
    aside.load()
    damaged = {Upload(digest=digest) for digest in aside.digests}
    absent = {upload for upload in _listed(layout) if not upload.is_in(layout)}
    return absent | {upload for upload in damaged if not upload.is_in(layout)}


def is_list_replaced(layout: DataDir) -> bool:
    """Return whether the list of uploads has replaced a damaged one. Raises UnreadableListError."""
    if not layout.upload_list.exists():
        return False
    with _open_list(layout) as listed:
        return REPLACEMENT_TABLE in _tables(listed)


def uploads_in_bucket(layout: DataDir) -> set[Upload]:
    """Return the images that the list of uploads places in a bucket. Raises UnreadableListError."""
    with _open_list(layout) as listed:
        rows = listed.execute("SELECT digest FROM files WHERE location = ?", (Location.BUCKET,))
        return {Upload(digest=digest) for (digest,) in rows}


def _listed(layout: DataDir) -> Iterator[Upload]:
    if not layout.upload_list.exists():
        return
    with _open_list(layout) as listed:
        for (digest,) in listed.execute("SELECT digest FROM files WHERE location != ?", (Location.BUCKET,)):
            yield Upload(digest=digest)
        for table in _tables(listed) & {"labels", "attachments"}:  # release 0.8.0 has only the first
            for batch, digest in listed.execute(f"SELECT batch, digest FROM {table}"):  # noqa: S608 - a constant
                yield Upload(digest=digest, batch=batch)


@contextmanager
def _open_list(layout: DataDir) -> Iterator[sqlite3.Connection]:
    path = layout.upload_list.absolute()
    # SQLite would otherwise leave files for its log beside the list, and a backup must not change.
    mode = "mode=ro" if path.with_name(f"{path.name}-wal").exists() else "immutable=1"
    try:
        with closing(sqlite3.connect(f"{path.as_uri()}?{mode}", uri=True)) as listed:
            yield listed
    except sqlite3.Error as error:
        raise UnreadableListError(f"{path} cannot be read ({error})") from error


def _tables(listed: sqlite3.Connection) -> set[str]:
    return {name for (name,) in listed.execute("SELECT name FROM sqlite_master")}


class UploadRules:
    """Decides from a stored chain and the operator's markers whether the loss of an upload matters."""

    def __init__(self, chain: ChainReader, layout: DataDir) -> None:
        self._chain = chain
        self._hidden = HiddenImages(layout.hidden_pictures)
        self._hidden_batches = self._hidden.statements.ids()
        self._states, self._groups = FileStates(), GroupIndex()
        self._batches: dict[bytes, AttachingBatch | None] = {}
        self._gone: dict[tuple[bytes, AttachmentKind], FileState | None] = {}

    @classmethod
    @contextmanager
    def of(cls, layout: DataDir, erasures: ErasureIndex | None = None) -> Iterator[Self]:
        """Open the store of a backup or a stopped node, and yield the rules for its uploads.

        If `erasures` is None, the erasure requests in the store's own blocks apply.
        """
        with ReadOnlyStore.open(layout.store) as store, store.read() as reader:
            yield cls(ChainReader(reader, erasures=erasures), layout)

    def is_worth_keeping(self, upload: Upload) -> bool:
        """Return whether an upload should be kept: it is not erased, and its loss has not been accepted.

        A withdrawn file is kept, because it can be reinstated. An attached file is kept only if its batch is
        on the chain.
        """
        if self._is_given_up(upload):
            return False
        if upload.batch is not None and self._batch(upload.batch) is None:
            return False
        return FileState.ERASED not in self._restrictions(upload)

    def is_missed(self, upload: Upload) -> bool:
        """Return whether the node would serve a file if it had it."""
        if not self.is_worth_keeping(upload):
            return False
        if upload.batch is None and self._states.state(self._chain, upload.digest) is None:
            return False
        return not any(state.is_withheld for state in self._restrictions(upload))

    def _is_given_up(self, upload: Upload) -> bool:
        if upload.digest in self._hidden:
            return True
        if upload.batch is None:
            return not self._hidden_batches.isdisjoint(
                self._states.deciding_batches(self._chain, upload.digest)
            )
        if upload.batch in self._hidden_batches:
            return True
        return given_up_marker(upload.batch) in self._hidden

    def _restrictions(self, upload: Upload) -> set[FileState]:
        """Return the states that may stop this node from keeping or serving an upload.

        One is the file's state as a registered image. For an attached file, the other is `ERASED` or
        `WITHDRAWN` if that applies to its batch's attachments.
        """
        states = {self._states.state(self._chain, upload.digest)}
        batch = None if upload.batch is None else self._batch(upload.batch)
        if batch is not None:
            kind = batch.kind_of(upload.digest)
            if (batch.id, kind) not in self._gone:
                self._gone[batch.id, kind] = batch.why_gone(self._chain, self._states, kind)
            states.add(self._gone[batch.id, kind])
        return {state for state in states if state is not None}

    def _batch(self, batch: bytes) -> AttachingBatch | None:
        if batch not in self._batches:
            self._batches[batch] = AttachingBatch.read(
                self._chain, parts_of(self._chain, self._groups, batch)
            )
        return self._batches[batch]


def missing_uploads(layout: DataDir, damaged: Iterable[str]) -> list[str]:
    """Return the paths of the uploads that a backup or a stopped node lacks, and would serve.

    `damaged` has the paths of the files whose content does not match their name. Raises UnreadableListError.
    """
    return missed_among(layout, {*damaged, *(upload.path for upload in absent_uploads(layout))})


def missed_among(layout: DataDir, paths: Iterable[str]) -> list[str]:
    """Return those of `paths` that name uploads which the node would serve, in alphabetical order."""
    uploads = set(filter(None, map(Upload.at, paths)))
    if not uploads:
        return []
    with UploadRules.of(layout) as rules:
        return sorted(upload.path for upload in uploads if rules.is_missed(upload))
