"""Translates LMDB's exceptions into the store's own, with advice for the operator."""

import errno
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import lmdb

from facechain.consensus.base.steps import Step
from facechain.node.repair_advice import DOCTOR, FULL_STORE
from facechain.system.resources import file_bytes_max

from .errors import INTACT, StoreBusy, StoreCorrupt, StoreError, StoreFull
from .lmdb_file_check import DATA_NAME

ROOM_BYTES_MIN: Final = 16 << 20
"""If a write fails with an I/O error and fewer bytes than this are free, the disk is reported as full.

LMDB reports a write that ran out of space as a general I/O error (EIO).
"""

_FULL: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
_ADVICE: Final[dict[int, str]] = {
    errno.EACCES: Step("run ", DOCTOR, ", which checks whether the store's files belong to another user"),
    errno.ENOMEM: (
        "raise the limit on this process's address space (`ulimit -v`, or LimitAS in systemd), and start it again; "
        "the store has lost nothing"
    ),
    **dict.fromkeys(
        (errno.ENODEV, errno.ENOLCK, errno.ENOTSUP, errno.ENOSYS),
        "put the data directory on a local disk, because this file system cannot map or lock files",
    ),
}
_DAMAGE: Final = (
    lmdb.CorruptedError,
    lmdb.InvalidError,
    lmdb.PageNotFoundError,
    lmdb.VersionMismatchError,
    lmdb.BadChecksumError,
)


def store_error(error: lmdb.Error, folder: Path) -> StoreError:
    """Convert an exception from the LMDB database in `folder` into a `StoreError` that the operator can act on."""
    if isinstance(error, _DAMAGE):
        return StoreCorrupt(folder / DATA_NAME, expected=INTACT, got=_text(error))
    if isinstance(error, lmdb.ReadersFullError):
        return StoreBusy("too many reads are open at once", advice="keep reads short and try again")
    if error.code == errno.EAGAIN:
        return StoreBusy(
            f"{folder}: another process with the same process id is reading this store, which can happen "
            "with containers",
            advice="try again when that process has finished",
        )
    if isinstance(error, lmdb.MapFullError):
        return StoreFull(f"{folder}: the store has reached its maximum size", advice=FULL_STORE)
    if isinstance(error, lmdb.PanicError):
        return StoreError(
            f"{folder}: an earlier write failed halfway ({_text(error)})", advice="restart the node"
        )
    if error.code in _FULL or (error.code == errno.EIO and not _has_room(folder)):
        return StoreFull(
            f"cannot write to {folder}: {_text(error)}",
            advice="free up disk space (or raise the quota) and try again",
        )
    advice = _ADVICE.get(error.code, "check the disk and the folder's permissions")
    return StoreError(f"{folder}: {_text(error)}", advice=advice)


@contextmanager
def translated_errors(folder: Path) -> Iterator[None]:
    """Turn an LMDB exception in the `with` block into a `StoreError` about the database in `folder`."""
    try:
        yield
    except lmdb.Error as error:
        raise store_error(error, folder) from error


def _text(error: lmdb.Error) -> str:
    return " ".join(str(error).split())


def _has_room(folder: Path) -> bool:
    if shutil.disk_usage(folder).free < ROOM_BYTES_MIN:
        return False
    limit = file_bytes_max()
    return limit == sys.maxsize or (folder / DATA_NAME).stat().st_size + ROOM_BYTES_MIN < limit
