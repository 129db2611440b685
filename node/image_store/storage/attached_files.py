"""Stores the files that authors attach to their batches: published labels, file lists and listed files.

Each batch has a folder, named by the id of its first part. The routes for images never read these folders.
Batches that have the same file share it through hard links. The file therefore takes up space only once, and
deleting one batch's folder never affects another batch. The files stay on the node's disk even if the images
are in a bucket.

Each file is recorded in the list of uploads. A missing or damaged file counts as lost until a peer or its
author sends it again. The class is thread-safe. Calls block, so make them in an executor.
"""

import errno
import hashlib
import logging
import math
import os
import re
import threading
import time
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from itertools import islice
from pathlib import Path
from typing import Final

from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile, pieces_of
from facechain.media.formats.identification import format_of
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.repair_advice import LOST_FILES
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.file_sources import HEAD_BYTES
from facechain.system.files.synced import make_folders, sync_files
from facechain.system.files.temporary import remove_abandoned, remove_leftovers_of_all_hosts

from .hashed_files import FILE_MODE, FOLDER_MODE, read_checked
from .upload_list import UploadList

FOLDER: Final = "labels"
"""Name of the subfolder inside the folder of uploads. Published labels are stored there too."""
PARTIAL_SUFFIX: Final = ".part"
UPLOAD_PAUSE_SECONDS: Final = 300.0
"""After a longer pause between two pieces, an upload counts as abandoned."""
UPLOADS_REMEMBERED: Final = 256

_NAME: Final = re.compile(r"[0-9a-f]{64}")

_log = logging.getLogger(__name__)


class WrongContentError(Exception):
    """The assembled pieces of an upload do not match the recorded hash. The pieces have been deleted."""


class AttachedFiles:
    """The files `BATCH/SHA256` in one folder. Run `measure` before reading `size_bytes`."""

    def __init__(
        self, root: Path, listed: UploadList, syncing: Callable[[], AbstractContextManager[None]]
    ) -> None:
        """Create the store for the folder `root`.

        Every sync runs inside the context manager `syncing`. That must call `discard_unsynced` if any sync of
        uploads fails.
        """
        self._syncing = syncing
        self._unsynced: set[Path] = set()
        self.root = root
        self._listed = listed
        self._lock = threading.Lock()
        self._assembling = threading.Lock()
        self._uploaded_at: dict[Path, float] = {}
        self._is_measured = False
        self.size_bytes = 0
        self.changes = 0
        """A counter that increases whenever a file is stored, deleted or found to be lost."""
        self.losses = 0
        """How often a file was found to be lost or damaged."""

    def path(self, batch: bytes, digest: bytes) -> Path:
        """Return the path of a batch's file, whether or not the file exists."""
        return self.root / f"{batch.hex()}/{digest.hex()}"

    def _partial(self, batch: bytes, digest: bytes) -> Path:
        return self.path(batch, digest).with_suffix(PARTIAL_SUFFIX)

    def names(self) -> Iterator[str]:
        """Yield the names of the batches' folders and files, reading only as many as the caller takes."""
        for folder in _entries(self.root):
            yield folder.name
            yield from (file.name for file in _entries(folder.path))

    def batches(self) -> list[bytes]:
        """Return the ids under which files are stored."""
        return list(_hashes_in(self.root))

    def written_before(self, time_s: float) -> list[bytes]:
        """Return the ids whose files arrived before a Unix time. A copied or restored file counts as new."""
        with self._lock:
            return [batch for batch in self.batches() if (self.root / batch.hex()).stat().st_ctime < time_s]

    def measure(self) -> Iterator[None]:
        """Compute the total size of the files, and delete temporary files. Yield after each file."""
        changes, before, total, linked = self.changes, self.size_bytes, 0, set[int]()
        for batch in self.batches():
            remove_abandoned(str(self.root / batch.hex()))
            for entry in _entries(self.root / batch.hex()):
                with suppress(FileNotFoundError):
                    state = Path(entry).stat()
                    total += 0 if state.st_ino in linked else state.st_size
                    if state.st_nlink > 1:
                        linked.add(state.st_ino)
                yield
        with self._lock:
            if changes == self.changes or not self._is_measured:
                self.size_bytes, self._is_measured = total + max(self.size_bytes - before, 0), True

    def survey(self) -> Iterator[None]:
        """Update the list of uploads and the total size from the files on disk, in short steps.

        Yields after each step. Only files that are not listed as intact are hashed. The module `rehashing`
        checks the others.
        """
        shared: set[bytes] = set()
        for batch in {*self.batches(), *self._listed.attaching_batches()}:
            for digest in self._known(batch):
                if not self._listed.is_open:  # the node is stopping
                    return
                if self._listed.is_attachment_lost(batch, digest) is not False or not self.size_of(
                    batch, digest
                ):
                    yield from (None for _ in self.check_in_steps(batch, digest, shared))
                yield
        yield from self.measure()

    def check_in_steps(self, batch: bytes, digest: bytes, shared: set[bytes]) -> Iterator[int]:
        """Check a file as `check` does, yielding the number of bytes read in each step.

        See `_hash_in_steps` for `shared`.
        """
        if (yield from _hash_in_steps(self.path(batch, digest), digest, shared)):
            self._note(batch, digest, is_lost=False)
        else:
            self.check(batch, digest)

    def _known(self, batch: bytes) -> Iterator[bytes]:
        yield from self._listed.attachments_of(batch)
        found = _hashes_in(self.root / batch.hex())
        yield from (digest for digest in found if self._listed.is_attachment_lost(batch, digest) is None)

    def check(self, batch: bytes, digest: bytes) -> bool:
        """Return whether a file exists and matches its hash, and record the result in the list of uploads.

        A damaged file stays on disk until it is replaced.
        """
        is_whole = has_hash(self.path(batch, digest), digest)
        self._note(batch, digest, is_lost=not is_whole)
        return is_whole

    def _note(self, batch: bytes, digest: bytes, *, is_lost: bool) -> None:
        with self._lock:
            was_lost = self._listed.is_attachment_lost(batch, digest)
            if was_lost == is_lost or (was_lost is None and not self.path(batch, digest).exists()):
                return
            if is_lost and not self._listed.has_lost_attachments(batch):
                _log.warning(
                    "labels or attachments of batch %s are lost or damaged; %s", batch.hex(), LOST_FILES
                )
            self._listed.note_attachments(batch, (digest,), is_lost=is_lost)
            self.changes += 1
            self.losses += is_lost

    def size_of(self, batch: bytes, digest: bytes) -> int:
        """Return the size of a batch's file without checking its content, or 0 if it is missing."""
        return _size(self.path(batch, digest))

    def has(self, batch: bytes, digest: bytes) -> bool:
        """Return whether a batch's file is there, and is not known to be damaged."""
        return self.size_of(batch, digest) > 0 and not self._listed.is_attachment_lost(batch, digest)

    def holds(self, batch: bytes, file: RecordedFile) -> bool:
        """Return whether a file is stored with its recorded size, and is not known to be damaged.

        An empty file is never stored, and always counts as present.
        """
        if not file.size_bytes:
            return True
        return self.size_of(batch, file.digest) == file.size_bytes and self.has(batch, file.digest)

    def is_image(self, batch: bytes, digest: bytes) -> bool:
        """Return whether a stored file, or its unfinished upload, starts with an image header."""
        for path in (self.path(batch, digest), self._partial(batch, digest)):
            with suppress(FileNotFoundError), path.open("rb") as file:
                return format_of(file.read(HEAD_BYTES)) is not None
        return False

    def get(self, batch: bytes, digest: bytes) -> bytes | None:
        """Return a whole file, or None if it is missing or damaged."""
        data = None
        with suppress(FileNotFoundError):
            data = read_checked(self.path(batch, digest), digest)
        self._note(batch, digest, is_lost=data is None)
        return data

    def piece(self, batch: bytes, digest: bytes, offset: int) -> bytes | None:
        """Return up to `PIECE_BYTES` of a file from `offset`, or None if the file is missing.

        The hash is checked only if the whole file fits in one piece.
        """
        if self.size_of(batch, digest) <= PIECE_BYTES:
            data = self.get(batch, digest)
            return None if data is None else data[offset:]
        if self.has(batch, digest):
            with suppress(FileNotFoundError), self.path(batch, digest).open("rb") as file:
                file.seek(offset)
                return file.read(PIECE_BYTES)
        return None

    def write(self, batch: bytes, files: Mapping[bytes, bytes]) -> None:
        """Store and sync whole files.

        `files` maps each hash to the file's content. The caller must have verified the hashes.
        """
        for digest, data in files.items():
            with self._lock:
                path = self._vacate(batch, digest)
                self._unsynced.add(path)
                write_file(path, data, mode=FILE_MODE, durability=Durability.NONE)
                self._count(len(data))
        self.acknowledge(batch, files)

    def discard_unsynced(self) -> None:
        """Delete the files that a failed sync may have lost."""
        with self._lock:
            while self._unsynced:
                self._unlink(self._unsynced.pop())

    def _sync(self, paths: Collection[Path]) -> None:
        with self._syncing():
            sync_files(paths)
        with self._lock:
            self._unsynced.difference_update(paths)
            if not all(path.exists() for path in paths):  # another request's sync has failed
                raise OSError(errno.EIO, os.strerror(errno.EIO))

    def acknowledge(self, batch: bytes, digests: Collection[bytes]) -> None:
        """Sync verified files, and list them as uploaded."""
        self._sync([self.path(batch, digest) for digest in digests])
        with self._lock:
            self._listed.note_attachments(batch, digests, is_lost=False)
            self.changes += 1

    def received_bytes(self, batch: bytes, file: RecordedFile) -> int:
        """Return the offset at which an interrupted upload continues."""
        return max(min(self.unfinished_bytes(batch, file.digest), file.size_bytes - 1), 0)

    def unfinished_bytes(self, batch: bytes, digest: bytes) -> int:
        """Return the number of bytes received so far of an unfinished file."""
        return _size(self._partial(batch, digest))

    def is_being_uploaded(self, batch: bytes, digest: bytes) -> bool:
        """Return whether a client has lately sent a piece of a file. Pieces from peers must not be mixed into it."""
        sent_at = self._uploaded_at.get(self._partial(batch, digest), -math.inf)
        return time.monotonic() - sent_at < UPLOAD_PAUSE_SECONDS

    def remove_unfinished(self, batch: bytes, digest: bytes) -> None:
        """Delete the received pieces of an unfinished file."""
        with self._assembling, self._lock:
            self._unlink(self._partial(batch, digest))

    def add_piece(
        self, batch: bytes, file: RecordedFile, offset: int, data: bytes, *, from_peer: bool = False
    ) -> None:
        """Store a piece of a file. `offset` must not exceed `received_bytes`.

        The last piece completes the file. If the file's hash is then wrong, WrongContentError is raised.
        """
        partial, end = self._partial(batch, file.digest), offset + len(data)
        with self._assembling:
            with self._lock:
                if not from_peer:
                    put_bounded(
                        self._uploaded_at, partial, time.monotonic(), UPLOADS_REMEMBERED, refresh=True
                    )
                self._make_folder(batch)
                self._unsynced.add(partial)
                partial.touch(FILE_MODE)
                with partial.open("r+b") as stream:
                    self._count(max(end - stream.seek(0, os.SEEK_END), 0))
                    stream.seek(offset)
                    stream.write(data)
            self._sync([partial])
            if end < file.size_bytes:
                return
            is_whole = has_hash(partial, file.digest)
            with self._lock:
                if not is_whole:
                    self._unlink(partial)
                    raise WrongContentError
                self._unlink(self.path(batch, file.digest))
                partial.rename(self.path(batch, file.digest))
        self.acknowledge(batch, (file.digest,))

    def read_pieces(self, batch: bytes, digest: bytes, size_bytes: int) -> bytes:
        """Return the first `size_bytes` bytes of an unfinished upload."""
        with suppress(FileNotFoundError), self._partial(batch, digest).open("rb") as file:
            return file.read(size_bytes)
        return b""

    def unfinished_images(self) -> Iterator[bytes]:
        """Yield the hashes of the partly received images."""
        for folder in self.batches():
            for entry in islice(_entries(self.root / folder.hex()), 1):
                name = entry.name.removesuffix(PARTIAL_SUFFIX)
                if _NAME.fullmatch(name) and unfinished_image(digest := bytes.fromhex(name)) == folder:
                    yield digest

    def remove_unfinished_images(self, digests: Iterable[bytes]) -> None:
        """Delete the received pieces of these images."""
        folders = map(unfinished_image, digests)
        self.remove(folder for folder in folders if os.access(f"{self.root}/{folder.hex()}", os.F_OK))

    def share(self, source: bytes, batch: bytes, digest: bytes) -> bool:
        """Hard-link a file of the batch `source` into `batch`, and return whether that succeeded.

        Call `acknowledge` afterwards.
        """
        if source == batch:  # an upload and the mirror may store the same file at once
            return self.check(batch, digest)
        if self.check(source, digest):
            with self._lock, suppress(OSError):  # without hard links, the author uploads the file again
                self._vacate(batch, digest).hardlink_to(self.path(source, digest))
                return True
        return False

    def remove(self, batches: Iterable[bytes]) -> int:
        """Delete all files of these batches, and return how many batches had any."""
        removed = 0
        for batch in batches:
            folder = self.root / batch.hex()
            for entry in _entries(folder):
                with self._lock:
                    self._unlink(Path(entry))
            with self._lock, suppress(FileNotFoundError):
                self._listed.forget_attachments(batch)
                folder.rmdir()
                sync_folder(self.root)
                removed += 1
        return removed

    def remove_files(self, batch: bytes, digests: Collection[bytes]) -> int:
        """Delete some files of a batch, and return how many there were."""
        with self._lock:
            # The list comes first, so that no crash makes the files count as lost.
            self._listed.forget_attachments(batch, digests)
            for digest in digests:
                self._unlink(self._partial(batch, digest))
            removed = sum(self._unlink(self.path(batch, digest)) for digest in digests)
            remove_leftovers_of_all_hosts(str(self.root / batch.hex()))
            with suppress(OSError):  # the batch has other files
                (self.root / batch.hex()).rmdir()
        return removed

    def images_among(self, batch: bytes, digests: Collection[bytes]) -> list[bytes]:
        """Return the hashes in `digests` that belong to images stored as attachments of this batch.

        An attachment whose upload is unfinished counts too.
        """
        entries = _entries(self.root / batch.hex()) if digests else ()
        names = (entry.name.removesuffix(PARTIAL_SUFFIX) for entry in entries)
        found = map(bytes.fromhex, filter(_NAME.fullmatch, names))
        return [digest for digest in found if digest in digests and self.is_image(batch, digest)]

    def _make_folder(self, batch: bytes) -> None:
        if not (folder := self.root / batch.hex()).is_dir():
            for level in (self.root.parent, self.root, folder):
                make_folders(level, mode=FOLDER_MODE)

    def _vacate(self, batch: bytes, digest: bytes) -> Path:
        """Delete a file and its unfinished upload, and return the file's path."""
        self._make_folder(batch)
        self._unlink(self._partial(batch, digest))
        self._unlink(path := self.path(batch, digest))
        return path

    def _unlink(self, path: Path) -> bool:
        with suppress(FileNotFoundError):
            state = path.stat()
            path.unlink()
            self._count(-state.st_size if state.st_nlink == 1 else 0)
            return True
        return False

    def _count(self, size_bytes: int) -> None:
        self.size_bytes = max(self.size_bytes + size_bytes, 0)
        self.changes += 1


def unfinished_image(digest: bytes) -> bytes:
    """Return the made-up batch id under which the pieces of an unfinished image are stored.

    No real batch has this id, so the cleanup of uploads deletes abandoned pieces.
    """
    return hashlib.sha256(b"unfinished image" + digest).digest()


def has_hash(path: Path, digest: bytes) -> bool:
    """Return whether a file of any size is there, can be read, and has this hash."""
    try:
        with path.open("rb", buffering=0) as file:
            return RecordedFile.of_pieces(pieces_of(file)).digest == digest
    except OSError as error:
        if error.errno not in {errno.ENOENT, errno.EIO}:
            raise
        return False


def _hash_in_steps(path: Path, digest: bytes, shared: set[bytes]) -> Generator[int, None, bool]:
    """Check a file's hash as `has_hash` does, yielding the number of bytes read in each step.

    Large intact files are added to `shared`, so that other hard links to them are not read again.
    """
    state = hashlib.sha256()
    with suppress(OSError), path.open("rb", buffering=0) as file:
        key = b"%b%d" % (digest, os.fstat(file.fileno()).st_ino)
        if key in shared:
            return True
        for piece in pieces_of(file):
            state.update(piece)
            yield len(piece)
        if state.digest() == digest and file.tell() > PIECE_BYTES:
            shared.add(key)
    return state.digest() == digest


def _entries(folder: Path | str) -> Iterator[os.DirEntry[str]]:
    with suppress(FileNotFoundError, NotADirectoryError), os.scandir(folder) as entries:
        yield from entries


def _hashes_in(folder: Path) -> Iterator[bytes]:
    return (bytes.fromhex(entry.name) for entry in _entries(folder) if _NAME.fullmatch(entry.name))


def _size(path: Path) -> int:
    with suppress(OSError):
        return path.stat().st_size
    return 0
