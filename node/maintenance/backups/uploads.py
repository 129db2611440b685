"""Determines which uploads a data directory or a backup should have, and which of them it lacks.

A file stays in the node's list of uploads after it has vanished from the disk. It is no longer expected once
it is erased on the chain, or once the operator has accepted its loss in one of the ways that `doctor`
describes.
"""

import re
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Final, Self

from facechain.media.dataset.attachments import AttachmentKind
from facechain.node.image_store.due.contents import is_named_as_image
from facechain.node.image_store.due.file_rule import Bytes, FileRule, Holding
from facechain.node.image_store.storage.attached_files import FOLDER as ATTACHED_FOLDER
from facechain.node.image_store.storage.damaged_uploads import DamagedUploads
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.image_store.storage.stored_list import StoredList
from facechain.node.image_store.storage.upload_list import REPLACEMENT_TABLE, Location, SetNote
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.maintenance.open_store import ReadOnlyStore
from facechain.node.proofs.file_serving_status import FileStates
from facechain.system.data_dir import DataDir
from facechain.system.errors import FileRejected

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
        for table in _tables(listed) & {"labels", "attachments"}:  # some lists have only the first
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
    """Applies `FileRule` to the uploads that a backup or a stopped node lacks."""

    def __init__(self, chain: ChainReader, layout: DataDir) -> None:
        self._chain, self._layout = chain, layout
        self._batch = cache(lambda part: self._rule.batch(part))  # noqa: PLW0108 - most backups need no rule
        self._image_names = cache(self._named_as_images)

    @classmethod
    @contextmanager
    def of(cls, layout: DataDir, erasures: ErasureIndex | None = None) -> Iterator[Self]:
        """Open the store of a backup or a stopped node, and yield the rules for its uploads.

        If `erasures` is None, the erasure requests in the store's own blocks apply.
        """
        with ReadOnlyStore.open(layout.store) as store, store.read() as reader:
            yield cls(ChainReader(reader, erasures=erasures), layout)

    def state(self, upload: Upload) -> Holding:
        """Return the state of an upload that has vanished or is damaged."""
        found = Bytes.DAMAGED if upload.is_in(self._layout) else Bytes.VANISHED
        if upload.batch is None:
            is_set_aside = upload.digest in self._rule.uploads.damaged.digests
            return self._rule.state(upload.digest, None, Bytes.DAMAGED if is_set_aside else found)
        if (batch := self._batch(upload.batch)) is None:
            return Holding.NOT_WANTED
        images = self._image_names(upload.batch)
        is_image = images is None or upload.digest in images
        is_recorded = any(file.digest == upload.digest for file in batch.recorded.values())
        return self._rule.state(upload.digest, batch, found, is_image=is_image and not is_recorded)

    def is_worth_keeping(self, upload: Upload) -> bool:
        """Return whether a backup should have an upload. It keeps a withdrawn file, which can be reinstated."""
        state = self.state(upload)
        if state is Holding.ERASED and upload.batch is None and not self._rule.hides(upload.digest):
            return not self._rule.states.must_delete(self._chain, upload.digest)
        return state in {Holding.LOST, Holding.WITHDRAWN}

    def list_of(self, batch: bytes | None) -> Upload | None:
        """Return the file list of a batch, if it has one."""
        found = None if batch is None else self._batch(batch)
        listed = None if found is None else found.recorded.get(AttachmentKind.FILE_LIST)
        return None if listed is None else Upload(digest=listed.digest, batch=batch)

    def _named_as_images(self, batch: bytes) -> set[bytes] | None:
        """Return the hashes of a batch's attachments that have an image's name, or None without its file list."""
        if (listed := self.list_of(batch)) is not None:
            with suppress(FileRejected, OSError):
                lines = StoredList(path=self._layout.root / listed.path).attachments()
                return {line.digest for line in lines if is_named_as_image(line.path)}
        return None

    @cached_property
    def _rule(self) -> FileRule:
        uploads, hidden = UploadedFiles(self._layout.objects), HiddenImages(self._layout.hidden_pictures)
        uploads.damaged.load()
        if self._layout.upload_list.exists():
            with suppress(UnreadableListError), _open_list(self._layout) as listed:
                uploads.listed.open_copy(listed)
        return FileRule(
            chain=self._chain,
            states=FileStates(),
            groups=GroupIndex(),
            uploads=uploads,
            hidden_ids=hidden.statements.ids(),
            has_marker=hidden.has_marker,
            is_dropped=uploads.listed.noted(SetNote.DROPPED).__contains__,
        )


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
        return sorted(upload.path for upload in uploads if rules.state(upload) is Holding.LOST)


def has_file_list(layout: DataDir, paths: Iterable[str]) -> bool:
    """Return whether one of these uploads is the file list of its batch."""
    with UploadRules.of(layout) as rules:
        return any(upload == rules.list_of(upload.batch) for upload in filter(None, map(Upload.at, paths)))
