"""Which of the images here carry a C2PA manifest, by its name and by the fingerprint that it holds.

Owns a file of rows beside the images, one for each image that was ever looked into: a cache that may be deleted. Images come
and go without a word, so the folders are looked at before each answer. Calls do file I/O; make them in an executor.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ....consensus.base.errors import DecodeError
from ....consensus.base.hashing import HASH_BYTES, sha256
from ....media.marks.manifest_store import Manifest, find_store, read_manifest
from .limits import MANIFESTS_PER_STEP

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

FILE_NAME: Final = "manifests"
PARTS: Final = ("", "fetched")
"""Sub-folders in which images lie, in folders by the first two digits of their hashes."""

NAME_BYTES: Final = 16
ROW_BYTES: Final = HASH_BYTES + NAME_BYTES + HASH_BYTES
"""Hash of the file, start of the hash of the manifest's name, fingerprint; zeros for what is not there."""

SETTLED_NS: Final = 2 * 10**9
"""A folder that changed less long ago may change again without another time stamp."""


class ManifestIndex:
    """See the module. Threads may share it."""

    def __init__(self, root: Path) -> None:
        """`root` is the folder of images; the rows are read when somebody asks."""
        self._root = root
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
                self._add([_row(digest, f"{folder}/{digest.hex()}") for digest in new[:room]])
                if len(new) > room:
                    return False
                room -= len(new)
                if time.time_ns() - changed > SETTLED_NS:
                    self._seen[folder] = changed
            return True

    def named(self, name: str) -> list[bytes]:
        """Return the hashes of the images whose newest manifest has this name."""
        rows = self._table()
        is_named = (rows[:, HASH_BYTES : HASH_BYTES + NAME_BYTES] == _bytes(_key(name))).all(axis=1)
        return [row[:HASH_BYTES].tobytes() for row in rows[is_named]]

    def alike(self, code: bytes, *, max_distance: int) -> list[tuple[int, bytes]]:
        """Return (differing bits, hash of the image) where the manifest's fingerprint is near this one, nearest first."""
        import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

        rows = self._table()
        codes = rows[:, HASH_BYTES + NAME_BYTES :]
        apart = np.bitwise_count(codes ^ _bytes(code)).sum(axis=1, dtype=np.uint16)
        near = np.flatnonzero((apart <= max_distance) & codes.any(axis=1))
        return sorted((int(apart[number]), rows[number, :HASH_BYTES].tobytes()) for number in near)

    def _table(self) -> NDArray[np.uint8]:
        """Return all rows; an unfinished one at the end of the file does not count."""
        if self._rows is None:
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
        rows = self._table()
        first = int(folder[-2:], 16)
        known = {row[:HASH_BYTES].tobytes() for row in rows[rows[:, 0] == first]}
        return [digest for digest in map(bytes.fromhex, names) if digest not in known]


def manifest_of(data: bytes) -> tuple[bytes, Manifest] | None:
    """Return the manifest store in an image, and what its newest manifest says; None without a sound one."""
    store = find_store(data)
    try:
        return None if store is None else (store, read_manifest(store))
    except DecodeError:
        return None


def _row(digest: bytes, path: str) -> bytes:
    try:
        found = manifest_of(Path(path).read_bytes())
    except FileNotFoundError:
        return b""  # it went meanwhile, and may come again
    if found is None:
        return digest.ljust(ROW_BYTES, b"\0")
    codes = found[1].image_codes
    return digest + _key(found[1].id) + (codes[0] if codes else bytes(HASH_BYTES))


def _key(name: str) -> bytes:
    return sha256(name.encode())[:NAME_BYTES]


def _bytes(data: bytes) -> Any:
    import numpy as np  # noqa: PLC0415 - a node that nobody asks does without

    return np.frombuffer(data, dtype=np.uint8)
