"""Tracks the images that an operator has hidden on this node. Their registrations stay on the chain.

Each is an empty marker file named by the image's file hash, so hiding survives a restart and affects a
running node at once.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

FOLDER_MODE: Final = 0o700
_NAME: Final = re.compile(r"[0-9a-f]{64}")


class HiddenImages:
    """The set of images that the operator has hidden, by file hash."""

    def __init__(self, folder: Path | None = None) -> None:
        """Read the hidden images from `folder`, which has an empty file named after each one's hash.

        The folder need not exist yet. If it is None, nothing is hidden.
        """
        self._folder = folder

    def __contains__(self, digest: bytes) -> bool:
        return self.is_hidden_by_operator(digest)

    def is_hidden_by_operator(self, digest: bytes) -> bool:
        """Return whether the operator has hidden this file.

        This can differ from `digest in self`, which a subclass may extend to other files, such as erased
        ones.
        """
        return self._folder is not None and os.path.exists(f"{self._folder}/{digest.hex()}")  # noqa: PTH110 - called for each image of a page

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of `digests` that are hidden."""
        return set(self.all()).intersection(digests) if digests else set()

    def all(self) -> list[bytes]:
        """Return the hashes of all files that the operator has hidden."""
        names = () if self._folder is None else sorted(path.name for path in self._folder.glob("*"))
        return [bytes.fromhex(name) for name in names if _NAME.fullmatch(name)]


def hide(folder: Path, digest: bytes) -> None:
    """Hide an image by creating its marker file in `folder`."""
    folder.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
    (folder / digest.hex()).touch()


def show_again(folder: Path, digest: bytes) -> None:
    """Unhide an image by deleting its marker file from `folder`."""
    (folder / digest.hex()).unlink(missing_ok=True)
