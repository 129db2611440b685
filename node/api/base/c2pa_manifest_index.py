"""Indexes the stored images by the label and the ISCC fingerprints of their C2PA manifests.

The index is a file of fixed-size rows beside the images, with at least one row for each image scanned. It is
a cache and may be deleted. Nothing notifies it of new images, so callers run `catch_up` before each query.
All calls do file I/O and belong in an executor.
"""

import math
import os
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.media.marks.iscc_parser import (
    BODY_BYTES,
    IMAGE_CODE,
    UNIT_HEAD_BYTES,
    is_searchable,
    read_units,
)
from facechain.media.marks.manifest_parser import FINGERPRINT, Manifest, find_store, read_manifest
from facechain.node.image_store.storage.hashed_files import FILE_MODE
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable
from facechain.node.image_store.storage.s3_files import FILES_PER_STEP, BucketFiles
from facechain.system.file_access import open_descriptor
from facechain.system.files.atomic_write import Durability, write_file

from .limits import MANIFESTS_PER_STEP

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

FILE_NAME: Final = "manifests-2"
EARLIER_FILE_NAME: Final = "manifests"
"""The name of an obsolete index of C2PA manifests, which is deleted if a data directory has one."""
PARTS: Final = ("", "fetched")
"""The subfolders of the image folder to scan: the folder itself for uploads, and `fetched` for files from peers.

Within each, a file is in a folder named after the first two hex digits of its hash.
"""

NAME_BYTES: Final = 16
UNIT_AT: Final = HASH_BYTES + NAME_BYTES
BODY_AT: Final = UNIT_AT + UNIT_HEAD_BYTES
ROW_BYTES: Final = BODY_AT + BODY_BYTES
"""Size in bytes of one row in the index of C2PA manifests.

A row contains an image's file hash, a shortened hash of its manifest's label (unique name), and one ISCC
content fingerprint. Zero bytes stand for a missing label or fingerprint.
"""
UNITS_MAX: Final = 8
"""Maximum number of ISCC units (fingerprints) indexed for one C2PA manifest. Each takes one index row."""

SETTLED_NS: Final = 2 * 10**9
"""An image folder that changed less than this many nanoseconds before a scan is scanned again next time.

File system timestamps are coarse, so such a folder could change again without getting a new modification
time.
"""


class ManifestIndex:
    """Finds stored images by their C2PA manifest's label or ISCC fingerprint. It is thread-safe."""

    def __init__(self, root: Path, remote: BucketFiles | None = None) -> None:
        """Create an index of the images in the folder `root`, and in the S3 bucket `remote` if there is one.

        The index file is loaded on first use.
        """
        self._root = root
        self._remote = remote
        self._seen_remote: dict[int, int] = {}
        """Records how far the S3 bucket's images have been indexed, so that unchanged ones are not scanned again.

        Files are grouped by the first byte of their hash. Each value is the group's change counter at its
        last complete scan.
        """
        self._lock = threading.Lock()
        self._rows: NDArray[np.uint8] | None = None
        self._seen: dict[str, int] = {}
        """The modification time of each image folder at its last complete scan."""

    def catch_up(self) -> bool:
        """Index a limited number of new images, and return whether the index is now up to date."""
        with self._lock:
            remaining = MANIFESTS_PER_STEP
            for folder, changed in self._changed():
                new = self._new_files(folder)
                self._add([_rows_of(digest, f"{folder}/{digest.hex()}") for digest in new[:remaining]])
                if len(new) > remaining:
                    return False
                remaining -= len(new)
                if abs(time.time_ns() - changed) > SETTLED_NS:
                    self._seen[folder] = changed
            return self._remote is None or self._catch_up_remote(self._remote)

    def _catch_up_remote(self, remote: BucketFiles) -> bool:
        remaining = FILES_PER_STEP
        for first, changes in enumerate(list(remote.index.changes)):
            if self._seen_remote.get(first) != changes:
                unknown = self._unknown(first, remote.index.stored(first, before_s=math.inf))
                new = [digest for digest in unknown if digest not in remote.unreadable]
                files = ((digest, _read_if_possible(remote, digest)) for digest in new[:remaining])
                self._add([_rows_in(digest, data) for digest, data in files if data is not None])
                if len(new) > remaining:
                    return False
                remaining -= len(new)
                if remote.unreadable.isdisjoint(unknown):  # otherwise they are indexed once they can be read
                    self._seen_remote[first] = changes
        return True

    def forget(self, digests: Collection[bytes]) -> None:
        """Remove erased images from the index, both in memory and on disk."""
        path = self._root / FILE_NAME
        with self._lock:
            if not digests or (self._rows is None and not path.exists()):
                return
            gone, rows = set(digests), self._table()
            kept = rows[[row[:HASH_BYTES].tobytes() not in gone for row in rows]]
            if len(kept) < len(rows):
                write_file(path, kept.tobytes(), mode=FILE_MODE, durability=Durability.NONE)
                self._rows = kept

    def named(self, name: str) -> list[bytes]:
        """Return the file hashes of the stored images whose newest C2PA manifest has the label (unique name) `name`."""
        rows = self._table()
        is_named = (rows[:, HASH_BYTES:UNIT_AT] == _bytes(_key(name))).all(axis=1)
        return list(dict.fromkeys(row[:HASH_BYTES].tobytes() for row in rows[is_named]))

    def alike(self, code: bytes, *, max_distance: int, header: bytes = IMAGE_CODE) -> list[tuple[int, bytes]]:
        """Find the stored images whose C2PA manifest contains a content fingerprint similar to `code`.

        The fingerprints are ISCC codes, and may differ from `code` in at most `max_distance` bits. `header`
        is the ISCC header that selects the type of fingerprint. Each result is (number of differing bits,
        file hash), most similar first.
        """
        import numpy as np  # noqa: PLC0415 - slow to import, and rarely needed

        rows = self._table()
        rows = rows[(rows[:, UNIT_AT:BODY_AT] == _bytes(header)).all(axis=1)]
        apart = np.bitwise_count(rows[:, BODY_AT:] ^ _bytes(code)).sum(axis=1, dtype=np.uint16)
        near = np.flatnonzero(apart <= max_distance)
        return sorted((int(apart[number]), rows[number, :HASH_BYTES].tobytes()) for number in near)

    def _table(self) -> NDArray[np.uint8]:
        """Return the index of C2PA manifests as a byte array, loaded on first use. A partial last row is ignored."""
        if self._rows is None:
            with suppress(OSError):
                (self._root / EARLIER_FILE_NAME).unlink()
            path = self._root / FILE_NAME
            data = path.read_bytes() if path.exists() else b""
            self._rows = _bytes(data[: len(data) - len(data) % ROW_BYTES]).reshape(-1, ROW_BYTES)
        return self._rows

    def _add(self, rows: list[bytes]) -> None:
        import numpy as np  # noqa: PLC0415 - slow to import, and rarely needed

        if not rows:
            return
        data = b"".join(rows)
        known = self._table()
        with suppress(OSError):  # if the disk is full, the images are rescanned after a restart
            descriptor = open_descriptor(self._root / FILE_NAME, os.O_WRONLY | os.O_CREAT)
            with os.fdopen(descriptor, "wb") as file:
                file.seek(known.size)
                file.write(data)
        self._rows = np.concatenate((known, _bytes(data).reshape(-1, ROW_BYTES)))

    def _changed(self) -> Iterator[tuple[str, int]]:
        """Yield each image folder that changed since its last scan, with its modification time."""
        for part in PARTS:
            for number in range(256):
                folder = os.path.join(self._root, part, f"{number:02x}")  # noqa: PTH118 - faster for 512 folders
                try:
                    changed = os.stat(folder).st_mtime_ns  # noqa: PTH116 - faster than pathlib
                except FileNotFoundError:
                    continue
                if self._seen.get(folder) != changed:
                    yield folder, changed

    def _new_files(self, folder: str) -> list[bytes]:
        names = [name for name in os.listdir(folder) if len(name) == 2 * HASH_BYTES]  # noqa: PTH208 - faster
        return self._unknown(int(folder[-2:], 16), map(bytes.fromhex, names))

    def _unknown(self, first: int, digests: Iterable[bytes]) -> list[bytes]:
        rows = self._table()
        known = {row[:HASH_BYTES].tobytes() for row in rows[rows[:, 0] == first]}
        return [digest for digest in digests if digest not in known]


def manifest_of(data: bytes) -> tuple[bytes, Manifest] | None:
    """Read the C2PA metadata embedded in an image file, or return None if it has none that is readable.

    The result is (the raw bytes of all the file's manifests, the newest manifest decoded).
    """
    store = find_store(data)
    try:
        return None if store is None else (store, read_manifest(store))
    except DecodeError:
        return None


def _rows_of(digest: bytes, path: str) -> bytes:
    try:
        return _rows_in(digest, Path(path).read_bytes())
    except FileNotFoundError:
        return b""  # deleted meanwhile; leave it unindexed in case it returns


def _read_if_possible(remote: BucketFiles, digest: bytes) -> bytes | None:
    try:
        return remote.get(digest)
    except ObjectUnreadable:
        return None


def _rows_in(digest: bytes, data: bytes) -> bytes:
    manifest = manifest_of(data)
    if manifest is None:
        return digest.ljust(ROW_BYTES, b"\0")
    start = digest + _key(manifest[1].id)
    values = (value for algorithm, value in manifest[1].bindings if algorithm == FINGERPRINT)
    units = [unit for value in values for unit in read_units(value) if is_searchable(unit)]
    return b"".join(start + unit for unit in units[:UNITS_MAX]) or start.ljust(ROW_BYTES, b"\0")


def _key(name: str) -> bytes:
    return sha256(name.encode())[:NAME_BYTES]


def _bytes(data: bytes) -> Any:
    import numpy as np  # noqa: PLC0415 - slow to import, and rarely needed

    return np.frombuffer(data, dtype=np.uint8)
