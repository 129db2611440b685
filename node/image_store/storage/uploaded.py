"""Stores the files uploaded to this node, in a local folder or in an S3 bucket if one is configured.

The caller decides which files may be stored. Files that were local before a bucket was configured are served
from the folder until `maintain` has moved them. The class is thread-safe. Calls block, so make them in an
executor.

An upload may be reported as stored only after `sync`. A power cut before that can leave its file empty or short.
`survey` and `confirm` set such files aside as damaged.
"""

import errno
import math
import os
import re
import shutil
import threading
import time
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

from facechain.system.file_access import sync_everything, sync_file_system
from facechain.system.files.short_files import may_be_short
from facechain.system.files.synced import make_folders

from .attached_files import FOLDER as ATTACHED_FOLDER
from .attached_files import AttachedFiles
from .damaged_uploads import DamagedUploads
from .fetched_cache import FREE_DISK_BYTES
from .hashed_files import FOLDER_MODE, HashedFiles
from .s3_files import FILES_PER_STEP, BucketFiles
from .s3_index import ObjectState
from .upload_list import ROWS_PER_STEP, Location, UploadList

FEW_FILES: Final = 1_000
"""Up to this many files are surveyed at the start. More are left to the background."""
FIRST_SURVEY_SECONDS: Final = 15.0
"""For at most so long after a start without a list, uploads wait for the survey, so that the quota applies to them."""

_NAME: Final = re.compile(r"[0-9a-f]{64}")


class UploadedFiles(HashedFiles):
    """The files that were uploaded to this node. Call `open` before reading `count` or `size_bytes`."""

    def __init__(
        self, root: Path, remote: BucketFiles | None = None, *, list_file: Path | None = None
    ) -> None:
        """Keep uploads in the folder `root`, or in the S3 bucket `remote` if one is given. Call `open` before use.

        With a `list_file`, the uploads are remembered there, and the caller must run `survey` after opening.
        """
        super().__init__(root)
        self.remote = remote
        self.damaged = DamagedUploads(root)
        self._local = HashedFiles(root, on_damaged=self._set_aside)
        self._lock = threading.Lock()
        self.listed = UploadList(list_file)
        self.attached = AttachedFiles(root / ATTACHED_FOLDER, self.listed, self._sync_or_discard)
        self._has_list_file = list_file is not None
        self._surveyed = threading.Event()
        self._opened_at = -math.inf
        self._unsynced: set[bytes] = set()
        self._discarded: set[bytes] = set()
        """The files that were deleted after a failed sync. A later `sync` of any of them must fail too."""
        self._syncing = threading.Lock()

    def open(self) -> None:
        """Create the folder and read the totals. S3 need not be reachable."""
        make_folders(self.root, mode=FOLDER_MODE)
        # A node that was killed may have left files that are whole, but only in memory.
        if any(self.root.iterdir()) and not sync_file_system(self.root):
            sync_everything()
        self.listed.open()
        with self._lock:
            self.damaged.load()
        if self.remote is not None:
            self.remote.bucket.client()
            self.remote.index.is_listed()
        self._opened_at = time.monotonic()
        if not self._has_list_file or self._has_few_files():
            deque(self.survey(), maxlen=0)

    def _has_few_files(self) -> bool:
        if self.count > FEW_FILES or self.listed.is_longer_than(FEW_FILES):
            return False
        names = chain(self.attached.names(), *map(self._local.names, range(256)))
        return next(islice(names, FEW_FILES, None), None) is None

    def survey(self) -> Iterator[None]:
        """Update the list of uploads from the files on disk, and delete partly written files.

        Yields after each short step. This finds unlisted files, as after a restore or a crash. It
        also notices files that were lost or truncated.
        """
        if not self._surveyed.is_set():
            yield from self.attached.measure()
        for first in range(256):
            if not self.listed.is_open:  # the node is stopping
                return
            listed, found = self.listed.starting_with(first), self._found(first)
            for digest in self._doubtful(found):
                if not self.check(digest):
                    del found[digest]
                yield
            differing = [key for key in listed | found if listed.get(key) != found.get(key, Location.LOST)]
            for start in range(0, len(differing), ROWS_PER_STEP):
                self._correct(differing[start : start + ROWS_PER_STEP])
                yield
            yield
        self.listed.mark_complete()
        self._surveyed.set()

    def compare_with_bucket(self) -> Iterator[bool]:
        """Mark the files as lost that the bucket lacks, or has with another size. Yield True after each short step.

        Nothing changes until the listing is complete. A listing may be wrong, so `maintain` then asks for each such
        file, and also for each lost file that the bucket lists again. Raises StorageUnavailable.
        """
        if self.remote is None or not self.remote.index.is_listed():  # `maintain` is listing it now
            return
        index, listing = self.remote.index, (yield from self.remote.listing())
        for first in range(256):
            sizes = listing.sizes(first)
            stored = index.stored(first, before_s=listing.began_s)
            absent = [digest for digest in stored if sizes.get(digest) != index.size_of(digest)]
            with self._lock:
                absent = [digest for digest in absent if digest in self.remote]  # it may be erased by now
                back = [digest for digest in self.awaited(sizes) if digest not in self.remote]
                for digest in set(absent) - self._local.among(absent):
                    self.listed.add(digest, Location.LOST)
                self.listed.save()
                index.recheck((digest, sizes.get(digest, 0)) for digest in (*absent, *back))
            yield True

    def _found(self, first: int) -> dict[bytes, int]:
        """Return the `Location` of each stored file whose hash starts with the byte `first`."""
        in_bucket = () if self.remote is None else self.remote.index.stored(first, before_s=math.inf)
        found: dict[bytes, int] = dict.fromkeys(in_bucket, Location.BUCKET)
        for name in self._local.names(first):
            if _NAME.fullmatch(name):
                found[bytes.fromhex(name)] = Location.FOLDER
            elif name.startswith("."):
                with self._lock, suppress(OSError):  # a write in progress ends first
                    (self.root / f"{first:02x}" / name).unlink()
        return found

    def _doubtful(self, digests: Collection[bytes]) -> list[bytes]:
        """Return the local files that must be hashed, because their size does not prove them complete.

        Normally the list has the size of a verified file, so a matching size is enough. Some stored lists,
        however, include files that a power cut had truncated. The first survey after a start
        therefore does not trust a size that such a file could have.
        """
        listed, is_first = self.listed.sizes(digests), not self._surveyed.is_set()
        doubtful = []
        for digest in digests:
            if (size := self._local_size(digest)) is None:
                continue
            if not size or size != listed.get(digest) or (is_first and may_be_short(size)):
                doubtful.append(digest)
        return doubtful

    def confirm(self, digests: Collection[bytes]) -> set[bytes]:
        """Sync the given files that are stored at their full length, and return their hashes."""
        here = self.among(digests)
        doubtful = self._doubtful(here)
        here.difference_update([digest for digest in doubtful if not self.check(digest)])
        self._correct(doubtful)
        self.sync(here)
        return here

    def _correct(self, digests: Collection[bytes]) -> None:
        """Look at these files again, since they may have been written or deleted meanwhile, and list the result."""
        with self._lock:
            listed = self.listed.locations(digests)
            for digest in digests:
                if size := self._local_size(digest):
                    self.listed.add(digest, Location.FOLDER, size)
                elif self.remote is not None and digest in self.remote:
                    self.listed.add(digest, Location.BUCKET)
                elif digest in self.damaged.digests:
                    self.listed.forget((digest,))
                elif digest in listed and (self.remote is None or self.remote.index.is_listed()):
                    self.listed.add(digest, Location.LOST)
            self.listed.save()

    @property
    def is_surveyed(self) -> bool:
        """Whether `survey` has finished a scan of the files on disk. Until then, `size_bytes` may miss some."""
        return self._surveyed.is_set()

    def wait_for_totals(self) -> None:
        """Wait a little for the first survey, if the totals are unknown without it."""
        if not self.listed.is_complete:
            self._surveyed.wait(max(self._opened_at + FIRST_SURVEY_SECONDS - time.monotonic(), 0))

    def awaited(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are known to be damaged or lost uploads."""
        listed = self.listed.locations(digests) if self.listed.lost_count else {}
        lost = {digest for digest, location in listed.items() if location == Location.LOST}
        return lost | self.damaged.digests.intersection(digests)

    def vanished(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are in the list of uploads and are gone, even if no survey has noticed."""
        if self.remote is not None and not self.remote.index.is_listed():
            return self.awaited(digests) - self.damaged.digests
        listed = self.listed.locations(digests)
        return listed.keys() - self.among(listed)

    def has_lost(self, digest: bytes) -> bool:
        """Return whether a file was uploaded and is gone, even if no survey has noticed that yet."""
        return bool(self.listed.locations((digest,))) and digest not in self

    def has_room(self) -> bool:
        """Return whether lost files can come back and still leave the chain its disk space."""
        if self.remote is not None:
            return True
        make_folders(self.root, mode=FOLDER_MODE)
        return shutil.disk_usage(self.root).free > FREE_DISK_BYTES

    def close(self) -> None:
        """Close the list of uploads, and that of the S3 bucket if there is one."""
        self.listed.close()
        if self.remote is not None:
            self.remote.index.close()

    @property
    def count(self) -> int:
        """Number of uploaded files, local and in the bucket."""
        return self.listed.count + (0 if self.remote is None else self.remote.index.count)

    @property
    def size_bytes(self) -> int:
        """Total size of the uploaded images, local and in the bucket, and of the attached files."""
        return (
            self.listed.size_bytes
            + self.attached.size_bytes
            + (0 if self.remote is None else self.remote.index.size_bytes)
        )

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes, or None if it is missing. Raises StorageUnavailable."""
        data = self._local.get(digest, size=size)
        if data is not None or self.remote is None:
            return data
        was_stored = digest in self.remote
        data = self.remote.get(digest, size=size)
        if data is None and was_stored and self.remote.index.state(digest) is not ObjectState.DELETING:
            self.damaged.add(digest, None)
            self.listed.forget((digest,))
        return data

    def check(self, digest: bytes) -> int:
        """Set a local file aside if it is damaged. Return its size if it is intact, and otherwise 0."""
        return len(self._local.get(digest) or b"")

    def _set_aside(self, digest: bytes) -> None:
        with self._lock:
            self.damaged.add(digest, Path(self.path(digest)))
            self.listed.forget((digest,))

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._local or (self.remote is not None and digest in self.remote)

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are stored locally or in the bucket."""
        found = self._local.among(digests)
        if self.remote is not None:
            found.update(digest for digest in digests if digest in self.remote)
        return found

    def size_of(self, digest: bytes) -> int | None:
        """Return the size in bytes of the uploaded file with the hash `digest`; None if the node does not have it."""
        size = self._local_size(digest) or None
        return self.remote.index.size_of(digest) if size is None and self.remote is not None else size

    def _local_size(self, digest: bytes) -> int | None:
        with suppress(FileNotFoundError):
            return os.stat(self.path(digest)).st_size  # noqa: PTH116 - thousands at a time
        return None

    def written_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the hashes that start with the byte `first` and whose files were stored before a Unix time."""
        remote = [] if self.remote is None else self.remote.index.stored(first, before_s=time_s)
        return [*self._local.written_before(time_s, first=first), *remote]

    def write(self, digest: bytes, data: bytes, *, time_s: int | None = None) -> None:
        """Store a file. `time_s` sets its modification time if it is stored locally. Raises StorageUnavailable.

        Call `sync` after the last of several files.
        """
        if self.remote is not None:
            self.remote.write(digest, data)
        with self._lock:
            if self.remote is not None:
                self.listed.add(digest, Location.BUCKET)
                self.damaged.on_replaced(digest)  # the bucket has confirmed the good copy
            elif self._local_size(digest) != len(data):
                self._unsynced.add(digest)  # first, since other threads see the file at once
                self._discarded.discard(digest)
                self._local.write(digest, data, time_s=time_s)
                self.listed.add(digest, Location.FOLDER, len(data))

    def sync(self, digests: Collection[bytes]) -> None:
        """Make sure that these stored files are on disk, and then delete the damaged files that they replace.

        If the disk fails, all unsynced files are deleted. Linux reports a failure only once, so a second sync could
        succeed without writing them.
        """
        with self._lock:
            new = self._unsynced.intersection(digests)
        if new:
            with self._sync_or_discard():
                self._local.sync(new)
                with self._lock:
                    self._unsynced -= new
        with self._lock:
            if not self._discarded.isdisjoint(digests):
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            for digest in self.among(self.damaged.digests.intersection(digests)):
                self.damaged.on_replaced(digest)
        self.listed.save()

    @contextmanager
    def _sync_or_discard(self) -> Iterator[None]:
        """Hold the sync lock for the `with` block, so that only one sync runs at a time.

        If the sync fails, delete all unsynced images and attachments.
        """
        with self._syncing:
            try:
                yield
            except OSError:
                with self._lock, suppress(OSError):
                    lost, self._unsynced = self._unsynced, set()
                    self._discarded |= lost
                    self.listed.forget(lost)
                    for digest in lost:
                        self._remove_local(digest)
                with suppress(OSError):
                    self.attached.discard_unsynced()
                raise

    def remove(self, digests: Iterable[bytes]) -> int:
        """Delete the files with the hashes `digests`, and return how many of them existed.

        Deletions from the S3 bucket are only queued, and the method `maintain` carries them out later. This
        call therefore works while the bucket is unavailable.
        """
        digests = list(digests)
        self.attached.remove_unfinished_images(digests)
        with self._lock:
            if self.remote is not None:  # the bucket may have a file that counts as lost
                self.remote.index.recheck((digest, 0) for digest in self.awaited(digests))
            self.listed.forget(digests)  # first, so that no crash makes a deleted file count as lost
            removed = sum(map(self._remove_local, digests))
            for digest in digests:
                self.damaged.discard(digest)
            return removed + (0 if self.remote is None else self.remote.index.begin_delete(digests))

    def remove_leftovers(self, digests: Collection[bytes]) -> None:
        """Delete the temporary files that interrupted writes of these files may have left."""
        with self._lock:
            self._local.remove_leftovers(digests)

    def maintain(self) -> bool:
        """Do a small step of background work for the S3 bucket, and return whether more remains.

        The work is to finish pending writes and deletions, and then to move local files into the bucket.
        Raises StorageUnavailable.
        """
        if self.remote is None:
            return False
        due = self.remote.due()
        doubted = self.awaited(due)
        has_more = self.remote.maintain(due)
        self._correct(doubted)
        if has_more:
            return True
        paths = [
            Path(path) for path, _ in islice(self._local.files(), FILES_PER_STEP if self.listed.count else 0)
        ]
        for digest in (bytes.fromhex(path.name) for path in paths):
            if (data := self._local.get(digest)) is not None:
                self.remote.write(digest, data)
                with self._lock:
                    if self._remove_local(digest):
                        self.listed.add(digest, Location.BUCKET)
                        self.listed.save()
                    else:  # it was deleted while it was being copied
                        self.remote.index.begin_delete((digest,))
        return bool(paths)

    def _remove_local(self, digest: bytes) -> bool:
        with suppress(FileNotFoundError):
            Path(self.path(digest)).unlink()
            return True
        return False
