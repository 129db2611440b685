"""Which of the images here carry a C2PA manifest, by its name and by the ISCC units of its soft binding.

Owns a file of rows beside the images, at least one for each image that was ever looked into: a cache that may be deleted. Images come
and go without a word, so the folders are looked at before each answer. Calls do file I/O; make them in an executor.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ....consensus.base.errors import DecodeError
from ....consensus.base.hashing import HASH_BYTES, sha256
from ....media.files.writing import Durability, write_file
from ....media.marks.iscc_units import BODY_BYTES, IMAGE_CODE, UNIT_HEAD_BYTES, is_searchable, read_units
from ....media.marks.manifest_store import FINGERPRINT, Manifest, find_store, read_manifest
from ...pictures.bucket_files import FILES_PER_STEP, BucketFiles
from ...pictures.hashed_files import FILE_MODE
from .limits import MANIFESTS_PER_STEP

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

FILE_NAME: Final = "manifests-2"
EARLIER_FILE_NAME: Final = "manifests"
"""Commit a9bab1c kept rows with an Image-Code alone there."""
PARTS: Final = ("", "fetched")
"""Sub-folders in which images lie, in folders by the first two digits of their hashes."""

NAME_BYTES: Final = 16
UNIT_AT: Final = HASH_BYTES + NAME_BYTES
BODY_AT: Final = UNIT_AT + UNIT_HEAD_BYTES
ROW_BYTES: Final = BODY_AT + BODY_BYTES
"""Hash of the file, start of the hash of the manifest's name, an ISCC unit; zeros for what is not there."""
UNITS_MAX: Final = 8
"""Of one manifest. Each has a row."""

SETTLED_NS: Final = 2 * 10**9
"""A folder that changed less long ago may change again without another time stamp."""


class ManifestIndex:
    """Finds stored images by their manifest's label or ISCC. Threads may share it."""

    def __init__(self, root: Path, remote: BucketFiles | None = None) -> None:
        """`root` is the folder of images; the rows are read when somebody asks."""
        self._root = root
        self._remote = remote
        self._seen_remote: dict[int, int] = {}
        """`BucketIndex.changes` when that part of the bucket was last looked through."""
        self._lock = threading.Lock()
        self._rows: NDArray[np.uint8] | None = None
        self._seen: dict[str, int] = {}
        """When each folder that was looked through had changed last."""

    def catch_up(self) -> bool:
        """Look into images that are new, up to a number; False when there are more."""
        with self._lock:
            room = MANIFESTS_PER_STEP
            for folder, changed in self._changed():
                new = self._new_files(folder)
                self._add([_rows_of(digest, f"{folder}/{digest.hex()}") for digest in new[:room]])
                if len(new) > room:
                    return False
                room -= len(new)
                if time.time_ns() - changed > SETTLED_NS:
                    self._seen[folder] = changed
            return self._remote is None or self._catch_up_remote(self._remote)

    def _catch_up_remote(self, remote: BucketFiles) -> bool:
        room = FILES_PER_STEP
        for first, changes in enumerate(list(remote.index.changes)):
            if self._seen_remote.get(first) != changes:
                new = self._unknown(first, remote.index.stored(first, before_s=math.inf))
                files = ((digest, remote.get(digest)) for digest in new[:room])
                self._add([_rows_in(digest, data) for digest, data in files if data is not None])
                if len(new) > room:
                    return False
                room -= len(new)
                self._seen_remote[first] = changes
        return True

    def forget(self, digests: Collection[bytes]) -> None:
        """Remove the rows of images that were erased, from the file too."""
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
        """Return the hashes of the images whose newest manifest has this name."""
        rows = self._table()
        is_named = (rows[:, HASH_BYTES:UNIT_AT] == _bytes(_key(name))).all(axis=1)
        return list(dict.fromkeys(row[:HASH_BYTES].tobytes() for row in rows[is_named]))

    def alike(self, code: bytes, *, max_distance: int, header: bytes = IMAGE_CODE) -> list[tuple[int, bytes]]:
        """Return (differing bits, hash of the image) for the units with this header near this body, nearest first."""
        import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

        rows = self._table()
        rows = rows[(rows[:, UNIT_AT:BODY_AT] == _bytes(header)).all(axis=1)]
        apart = np.bitwise_count(rows[:, BODY_AT:] ^ _bytes(code)).sum(axis=1, dtype=np.uint16)
        near = np.flatnonzero(apart <= max_distance)
        return sorted((int(apart[number]), rows[number, :HASH_BYTES].tobytes()) for number in near)

    def _table(self) -> NDArray[np.uint8]:
        """Return all rows; an unfinished one at the end of the file does not count."""
        if self._rows is None:
            with suppress(OSError):
                (self._root / EARLIER_FILE_NAME).unlink()
            path = self._root / FILE_NAME
            data = path.read_bytes() if path.exists() else b""
            self._rows = _bytes(data[: len(data) - len(data) % ROW_BYTES]).reshape(-1, ROW_BYTES)
        return self._rows

    def _add(self, rows: list[bytes]) -> None:
        import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

        if not rows:
            return
        data = b"".join(rows)
        known = self._table()
        with suppress(OSError):  # on a full disk the rows are read again after the next start
            descriptor = os.open(self._root / FILE_NAME, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o666)
            try:
                os.pwrite(descriptor, data, known.size)
            finally:
                os.close(descriptor)
        self._rows = np.concatenate((known, _bytes(data).reshape(-1, ROW_BYTES)))

    def _changed(self) -> Iterator[tuple[str, int]]:
        """Yield the folders that may hold images which were not looked into, and when they changed."""
        for part in PARTS:
            for number in range(256):
                folder = os.path.join(self._root, part, f"{number:02x}")  # noqa: PTH118 - 512 of them each time
                try:
                    changed = os.stat(folder).st_mtime_ns  # noqa: PTH116 - same
                except FileNotFoundError:
                    continue
                if self._seen.get(folder) != changed:
                    yield folder, changed

    def _new_files(self, folder: str) -> list[bytes]:
        names = [name for name in os.listdir(folder) if len(name) == 2 * HASH_BYTES]  # noqa: PTH208 - same
        return self._unknown(int(folder[-2:], 16), map(bytes.fromhex, names))

    def _unknown(self, first: int, digests: Iterable[bytes]) -> list[bytes]:
        rows = self._table()
        known = {row[:HASH_BYTES].tobytes() for row in rows[rows[:, 0] == first]}
        return [digest for digest in digests if digest not in known]


def manifest_of(data: bytes) -> tuple[bytes, Manifest] | None:
    """Return the manifest store in an image, and what its newest manifest says; None without a sound one."""
    store = find_store(data)
    try:
        return None if store is None else (store, read_manifest(store))
    except DecodeError:
        return None


def _rows_of(digest: bytes, path: str) -> bytes:
    try:
        return _rows_in(digest, Path(path).read_bytes())
    except FileNotFoundError:
        return b""  # it went meanwhile, and may come again


def _rows_in(digest: bytes, data: bytes) -> bytes:
    found = manifest_of(data)
    if found is None:
        return digest.ljust(ROW_BYTES, b"\0")
    start = digest + _key(found[1].id)
    values = (value for algorithm, value in found[1].bindings if algorithm == FINGERPRINT)
    units = [unit for value in values for unit in read_units(value) if is_searchable(unit)]
    return b"".join(start + unit for unit in units[:UNITS_MAX]) or start.ljust(ROW_BYTES, b"\0")


def _key(name: str) -> bytes:
    return sha256(name.encode())[:NAME_BYTES]


def _bytes(data: bytes) -> Any:
    import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

    return np.frombuffer(data, dtype=np.uint8)
