"""Sets damaged uploads aside, as `damaged/HASH.damaged` in the folder of uploads.

Such a file may be all that is left of an image. It also records, across restarts, that a good copy is to be
kept as an upload and not in the cache. Calls do file I/O, so make them in an executor.
"""

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from .hashed_files import FOLDER_MODE, NAME_CHARACTERS, read_checked

SUFFIX: Final = ".damaged"

_log = logging.getLogger(__name__)


class DamagedUploads:
    """The uploads that wait for a good copy."""

    def __init__(self, uploads: Path) -> None:
        self.folder = uploads / "damaged"
        self.digests: set[bytes] = set()
        """The hashes that the files should have. Other threads change the set, so copy it to iterate."""

    def load(self) -> None:
        """Find the files that were set aside earlier."""
        paths = self.folder.glob("[0-9a-f]" * NAME_CHARACTERS + SUFFIX)
        self.digests = {bytes.fromhex(path.stem) for path in paths}

    def forget_deleted(self) -> None:
        """Stop waiting for the files that the operator has deleted from this folder."""
        self.digests.difference_update(
            [digest for digest in self.digests.copy() if not self._path(digest).exists()]
        )

    def add(self, digest: bytes, file: Path | None) -> None:
        """Move a damaged file here. If it is in a bucket, `file` is None and an empty file stands for it."""
        self.folder.mkdir(FOLDER_MODE, parents=True, exist_ok=True)
        if file is None:
            self._path(digest).touch()
        else:
            file.replace(self._path(digest))
        self.digests.add(digest)

    def read_if_intact(self, digest: bytes) -> bytes | None:
        """Return a file that turns out to be intact, as after a passing fault of the disk."""
        with suppress(FileNotFoundError):
            return read_checked(self._path(digest), digest)
        return None

    def on_replaced(self, digest: bytes) -> None:
        """Delete a damaged file whose good copy is stored, and log that. Do nothing if no such file waits."""
        if digest in self.digests:
            self.discard(digest)
            _log.warning("the damaged upload %s was replaced with a good copy", digest.hex())

    def discard(self, digest: bytes) -> None:
        """Delete a damaged file, if there is one, because it was replaced or erased."""
        if digest in self.digests:
            self._path(digest).unlink(missing_ok=True)
            self.digests.discard(digest)

    def _path(self, digest: bytes) -> Path:
        return self.folder / f"{digest.hex()}{SUFFIX}"
