"""Chooses a client's default node and data directory, in the same way as the commands do."""

import errno
import os
from pathlib import Path
from tempfile import TemporaryDirectory

from facechain.node.settings.last_start import own_api, running_api
from facechain.system.data_dir import DATA_DIR_VARIABLE, DataDir, default_data_dir

from .node_url import API_VARIABLE, DEFAULT_API


def default_address(data_dir: DataDir) -> str:
    """Return the URL in FACECHAIN_API, else that of the data directory's node, else the default one."""
    return os.environ.get(API_VARIABLE) or own_api(data_dir) or DEFAULT_API


def address_and_data_dir(address: str | None, data_dir: Path | None) -> tuple[str, DataDir | None]:
    """Return the URL of the node that a client asks, and the data directory that it uses, if any.

    If no data directory is named, the platform's default is used only when the URL belongs to the node
    running in it. This keeps that node's token from being sent to another node.
    """
    if folder := data_dir or os.environ.get(DATA_DIR_VARIABLE):
        named = DataDir(root=Path(folder).expanduser())
        return address or default_address(named), named
    usual = DataDir(root=default_data_dir())
    running = running_api(usual)
    address = address or os.environ.get(API_VARIABLE) or running or DEFAULT_API
    if running is None:
        return address, None
    spelled = (address if "://" in address else f"http://{address}").rstrip("/")
    return address, usual if spelled.replace("//localhost:", "//127.0.0.1:") == running else None


def is_read_only_default(data_dir: DataDir) -> bool:
    """Return whether this is the platform's default data directory, and nothing can be written there."""
    if data_dir.root != default_data_dir() or not data_dir.root.exists():
        return False
    try:
        TemporaryDirectory(dir=data_dir.root, prefix=".").cleanup()
    except OSError as error:
        return error.errno in {errno.EACCES, errno.EPERM, errno.EROFS}
    return False
