"""Recognises a data directory on a network share, where the store's memory mapping and locks are not reliable."""

import logging
from pathlib import Path
from typing import Final

from facechain.system.resources import file_system_type

SHARES: Final = frozenset(
    {
        "nfs",
        "nfs4",
        "cifs",
        "smb3",
        "smbfs",
        "afpfs",
        "webdav",
        "9p",
        "afs",
        "ceph",
        "lustre",
        "gpfs",
        "beegfs",
        "glusterfs",
        "sshfs",
        "s3fs",
        "gcsfuse",
        "rclone",
    }
)
"""The types of file system whose files are on another machine, without the prefix `fuse.`."""

SHARE_ADVICE: Final = (
    "move the data directory to a local disk or a block volume, because a network share can corrupt the store"
)

_log = logging.getLogger(__name__)


def warn_of_share(store: Path) -> None:
    """Log a warning if the folder `store` is on a network share."""
    if kind := share_type(store):
        _log.warning("%s is on a network share (%s); %s", store, kind, SHARE_ADVICE)


def share_type(folder: Path) -> str | None:
    """Return the type of the network file system that `folder` is on. None if it is local, or that is unknown."""
    kind = (file_system_type(folder) or "").removeprefix("fuse.")
    return kind if kind in SHARES else None
