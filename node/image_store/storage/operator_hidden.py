"""Tracks the images and statements that an operator has hidden on this node. They stay on the chain.

Each is an empty marker file named by the image's file hash or the statement's id, so hiding survives a restart and
affects a running node at once.
"""

import os
import re
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.system.files.synced import make_folders, sync_files

FOLDER_MODE: Final = 0o700
_NAME: Final = re.compile(r"[0-9a-f]{64}")
STATEMENTS: Final = "statements"
"""The folder for the markers of statements, inside that for the markers of images."""
DELETED: Final = "deleted"
"""The folder for second markers of those hidden files and batches that the node must also delete."""
LISTED_FROM: Final = 256
"""To check at least this many files, the node lists the whole folder of markers once.

For fewer files, each marker is looked up individually, because the folder may contain thousands.
"""
SETTLED_NS: Final = 3 * 10**9
"""A folder's time of modification is coarse, so it shows the next change only once it is this old."""


class HiddenStatements:
    """The ids of the batches and other statements that the operator has hidden. Thread-safe."""

    def __init__(self, folder: Path | None = None) -> None:
        """`folder` is that of the hidden images, and need not exist. If it is None, nothing is hidden."""
        self._folder = None if folder is None else folder / STATEMENTS
        self._listed: tuple[int | None, frozenset[bytes]] = (None, frozenset())

    def ids(self) -> frozenset[bytes]:
        """Return the ids that are hidden now. Unless the folder has changed lately, that takes one system call."""
        if self._folder is None:
            return frozenset()
        try:
            changed_ns = self._folder.stat().st_mtime_ns
        except OSError:  # as for images, a folder that cannot be read hides nothing
            return frozenset()
        listed_at, ids = self._listed
        if listed_at != changed_ns:
            is_settled = abs(time.time_ns() - changed_ns) > SETTLED_NS
            ids = frozenset(_markers(self._folder))
            self._listed = (changed_ns if is_settled else None, ids)
        return ids


class HiddenImages:
    """The set of images that the operator has hidden, by file hash."""

    def __init__(self, folder: Path | None = None) -> None:
        """Read the hidden images from `folder`, which has an empty file named after each one's hash.

        The folder need not exist yet. If it is None, nothing is hidden.
        """
        self._folder = folder
        self.statements = HiddenStatements(folder)

    def __contains__(self, digest: bytes) -> bool:
        return self.is_hidden_by_operator(digest)

    def is_hidden_by_operator(self, digest: bytes) -> bool:
        """Return whether the operator has hidden this file.

        A subclass that knows the chain adds the files of hidden batches. It may extend `digest in self`
        further, for example to erased files.
        """
        return self.has_marker(digest)

    def has_marker(self, digest: bytes) -> bool:
        """Return whether the operator has hidden this very hash."""
        return self._folder is not None and os.path.exists(f"{self._folder}/{digest.hex()}")  # noqa: PTH110 - called for each image of a page

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are hidden."""
        return self.by_operator(digests)

    def by_operator(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` for which `is_hidden_by_operator` is true."""
        if len(digests) < LISTED_FROM:
            return set(filter(self.has_marker, digests))
        return set(self.all()).intersection(digests)

    def changed_ns(self) -> list[int]:
        """Return the times at which the folders of markers were last changed."""
        found = []
        for folder in (
            () if self._folder is None else (self._folder, self._folder / STATEMENTS, self._folder / DELETED)
        ):
            with suppress(OSError):
                found.append(folder.stat().st_mtime_ns)
        return found

    def to_delete(self) -> set[bytes]:
        """Return the file hashes and the ids that the operator has hidden with `--delete`."""
        return set(() if self._folder is None else _markers(self._folder / DELETED))

    def all(self) -> list[bytes]:
        """Return the hashes of the files that the operator has hidden one by one."""
        return [] if self._folder is None else _markers(self._folder)


def _markers(folder: Path) -> list[bytes]:
    names = sorted(path.name for path in folder.glob("*"))
    return [bytes.fromhex(name) for name in names if _NAME.fullmatch(name)]


def hide(folder: Path, digest: bytes) -> None:
    """Hide an image by creating its marker file in `folder`."""
    make_folders(folder, mode=FOLDER_MODE)
    (folder / digest.hex()).touch()
    sync_files([folder / digest.hex()])


def show_again(folder: Path, digest: bytes) -> None:
    """Unhide an image by deleting its marker file from `folder`."""
    (folder / digest.hex()).unlink(missing_ok=True)
    sync_files([folder / digest.hex()])


def hide_statement(folder: Path, statement: bytes) -> None:
    """Hide a statement's text, and a batch's images too. `folder` is that of the hidden images."""
    make_folders(folder, mode=FOLDER_MODE)
    hide(folder / STATEMENTS, statement)


def show_statement(folder: Path, statement: bytes) -> None:
    """Undo `hide_statement`."""
    show_again(folder / STATEMENTS, statement)
