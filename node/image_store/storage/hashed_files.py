"""Stores files under their SHA-256, in subfolders named by the first two hex digits.

Files are written atomically, and are on disk after `sync`. An empty file, as a power cut leaves it, never counts as
stored. Quotas and permissions are the caller's job. Calls do file I/O, so make them in an executor.
"""

# ruff: noqa: PTH108, PTH116, PTH123, PTH208 - thousands of images come at once; paths as objects would double the time

import errno
import logging
import math
import os
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.synced import make_folders, sync_files
from facechain.system.files.temporary import remove_leftovers_of_all_hosts

FOLDER_MODE: Final = 0o700
FILE_MODE: Final = 0o666
"""Permissions of new files, before the process's umask is applied."""

NAME_CHARACTERS: Final = 2 * HASH_BYTES


LISTED_FROM: Final = 10_000
"""To look for at least this many files at once, the folders are listed instead of testing each path.

Listing large folders is slow. This number is above what a peer can ask for in one request, so peers cannot
cause a listing.
"""

_log = logging.getLogger(__name__)


class HashedFiles:
    """A folder of files named by their SHA-256. It keeps no state in memory."""

    def __init__(self, root: Path, *, on_damaged: Callable[[bytes], object] | None = None) -> None:
        """Store files in the folder `root`, which is created when the first file is written.

        `on_damaged` must take a damaged file out of the folder. By default the file is deleted.
        """
        self.root = root
        self._on_damaged = on_damaged or (lambda digest: os.unlink(self.path(digest)))

    def path(self, digest: bytes) -> str:
        """Return the path for the file with this hash, whether or not it exists."""
        name = digest.hex()
        return f"{self.root}/{name[:2]}/{name}"

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file, or its first `size` bytes. Return None if it is missing.

        A full read checks the hash. A damaged file is logged and taken out, so that it can be fetched again.
        Peers would ban this node for sending it.
        """
        try:
            data = read_checked(self.path(digest), digest, size=size)
            if data is None:
                _log.warning("the image file %s is damaged, and is no longer served", self.path(digest))
                self._on_damaged(digest)
        except FileNotFoundError:
            return None
        return data

    def __contains__(self, digest: bytes) -> bool:
        try:
            return os.stat(self.path(digest)).st_size > 0
        except OSError:
            return False

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are in the folder."""
        if len(digests) < LISTED_FROM:
            return {digest for digest in digests if digest in self}
        wanted: dict[int, list[bytes]] = {}
        for digest in digests:
            wanted.setdefault(digest[0], []).append(digest)
        found = set[bytes]()
        for first, some in wanted.items():
            with suppress(OSError):  # the subfolder does not exist yet, or is unreadable
                names = set(os.listdir(f"{self.root}/{first:02x}"))
                found.update(digest for digest in some if digest.hex() in names and digest in self)
        return found

    def files(self) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the path and `stat` result of every stored file.

        Leftover temporary files are deleted on the way. Files whose names are not as long as a hash are
        skipped.
        """
        for folder in filter(Path.is_dir, self.root.glob("??")):
            with os.scandir(folder) as found:
                for item in found:
                    with suppress(FileNotFoundError):  # removed meanwhile
                        if item.name.startswith("."):
                            os.unlink(item.path)
                        elif len(item.name) == NAME_CHARACTERS:
                            yield item.path, item.stat()

    def names(self, first: int) -> Iterator[str]:
        """Yield all names in the subfolder of the hashes that start with the byte `first`, without reading a file."""
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(f"{self.root}/{first:02x}") as items:
            yield from (item.name for item in items)

    def written_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the hashes of the files that arrived in this folder before the Unix time `time_s`.

        Only one subfolder is searched: that of the hashes whose first byte is `first`. The time is a file's
        ctime, so a copied or restored file counts as new.
        """
        found = []
        with suppress(FileNotFoundError), os.scandir(f"{self.root}/{first:02x}") as items:
            for item in items:
                with suppress(FileNotFoundError, ValueError):  # removed meanwhile, or a foreign file
                    if len(item.name) == NAME_CHARACTERS and item.stat().st_ctime < time_s:
                        found.append(bytes.fromhex(item.name))
        return found

    def digests(self) -> Iterator[bytes]:
        """Yield the hashes of all stored files."""
        for first in range(256):
            yield from self.written_before(math.inf, first=first)

    def section(self, first: int) -> list[bytes]:
        """Return the hashes of the files in this folder that start with the byte `first`."""
        return HashedFiles.written_before(self, math.inf, first=first)

    def write(self, digest: bytes, data: bytes, *, time_s: int | None = None) -> None:
        """Write a file atomically but without fsync, with the modification time `time_s` (Unix seconds) if given."""
        path = self.path(digest)
        write = partial(write_file, path, data, mode=FILE_MODE, durability=Durability.NONE, modified_s=time_s)
        try:
            write()
        except FileNotFoundError:  # the first image of its sub-folder
            make_folders(self.root)
            Path(path).parent.mkdir(FOLDER_MODE, exist_ok=True)
            write()

    def remove_leftovers(self, digests: Collection[bytes]) -> None:
        """Delete the temporary files that interrupted writes of these files may have left, on any host."""
        for first in {digest[0] for digest in digests}:
            remove_leftovers_of_all_hosts(f"{self.root}/{first:02x}")

    def sync(self, digests: Collection[bytes]) -> None:
        """Sync these files to disk as one group, together with the directory entries of their subfolders."""
        if digests:
            sync_files(map(self.path, digests))
            sync_folder(self.root)


def read_checked(path: str | Path, digest: bytes, *, size: int = -1) -> bytes | None:
    """Read a file and check its hash, or read only its first `size` bytes without that check.

    Return None if the file is unreadable or empty, or if its hash is wrong.
    """
    try:
        with open(path, "rb", buffering=0) as file:
            data = file.read(size)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return None
    if size > 0 and not data:
        return None
    return data if size >= 0 or sha256(data) == digest else None
