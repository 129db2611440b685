"""Pictures that an operator does not want their own node to show. Their registration stays on the chain.

Owns a folder with an empty file for each, named by the hash of the picture's file. So what is hidden stays so after a
restart, and a running node follows at once.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

FOLDER_MODE: Final = 0o700
_NAME: Final = re.compile(r"[0-9a-f]{64}")


class HiddenPictures:
    """The hidden pictures of a data directory, by file hash."""

    def __init__(self, folder: Path | None = None) -> None:
        """Look at `folder`, which need not exist yet; without one, nothing is hidden."""
        self._folder = folder

    def __contains__(self, digest: bytes) -> bool:
        return self.is_hidden_by_operator(digest)

    def is_hidden_by_operator(self, digest: bytes) -> bool:
        """Tell whether the folder names a file; a subclass may withhold others, too."""
        return self._folder is not None and os.path.exists(f"{self._folder}/{digest.hex()}")  # noqa: PTH110 - asked for each picture of a page

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these are hidden."""
        return set(self.all()).intersection(digests)

    def all(self) -> list[bytes]:
        """Return the hashes of all."""
        names = () if self._folder is None else sorted(path.name for path in self._folder.glob("*"))
        return [bytes.fromhex(name) for name in names if _NAME.fullmatch(name)]


def hide(folder: Path, digest: bytes) -> None:
    """Hide a picture."""
    folder.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
    (folder / digest.hex()).touch()


def show_again(folder: Path, digest: bytes) -> None:
    """Show a hidden picture again."""
    (folder / digest.hex()).unlink(missing_ok=True)
