"""Creates and reads files that only their owner may access, such as key files.

A file is created atomically with mode 0600 and never overwrites another. Reading fails if other users have
access; `system.files.permissions` has the exceptions for containers.
"""

import os
import stat
from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import ReportedError
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.permissions import describe_open, how_to_close, make_private
from facechain.system.files.synced import make_folders

FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700
OPEN_TO_OTHERS: Final = 0o077


class UnsafePermissions(ReportedError):
    """A file or folder that must be private has permissions that give other users access."""

    def __init__(self, path: Path, mode: int, wanted: int) -> None:
        """Report that `path` has the permission bits `mode`, but should have `wanted`."""
        super().__init__(path, mode, wanted, advice=how_to_close([path]))
        self.path = path
        self.mode = mode
        self.wanted = wanted

    def __str__(self) -> str:
        return f"{describe_open(self.path, self.mode)}; {self.advice}"


def make_private_directory(path: Path) -> None:
    """Create a folder with mode 0700, and any parents. Raises UnsafePermissions if it exists and others have access."""
    make_folders(path, mode=DIRECTORY_MODE)
    _check_mode(path, path.stat(), DIRECTORY_MODE)


def create_private_file(path: Path, content: bytes) -> None:
    """Durably write a new file with mode 0600. Raises FileExistsError instead of overwriting `path`."""
    write_file(path, content, mode=FILE_MODE, durability=Durability.NAME, replace=False)


def read_private_file(path: Path, *, max_bytes: int) -> bytes:
    """Read a file that must be private. Raises UnsafePermissions if other users have access to it.

    One byte more than `max_bytes` is read, so that the caller can tell if the file is too long.
    """
    with path.open("rb") as file:
        _check_mode(path, os.fstat(file.fileno()), FILE_MODE)
        return file.read(max_bytes + 1)


def _check_mode(path: Path, found: os.stat_result, wanted: int) -> None:
    if found.st_mode & OPEN_TO_OTHERS and not make_private(path, found):
        raise UnsafePermissions(path, stat.S_IMODE(found.st_mode), wanted)
