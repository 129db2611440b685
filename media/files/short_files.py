"""Finds files that a power cut has emptied or shortened, where no whole copy is at hand to compare them with.

A file that was not synced can keep its name and lose its end. File systems write whole sectors, so what is left has a
multiple of their size. Only the few files of such a size need to be read.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

SECTOR_BYTES: Final = 512
_NAME: Final = re.compile(r"[0-9a-f]{64}")


def may_be_short(size_bytes: int) -> bool:
    """Return whether a power cut can leave a file of this size."""
    return size_bytes % SECTOR_BYTES == 0


def is_short(path: Path | str, size_bytes: int) -> bool:
    """Return whether a file has such a size, and not the SHA-256 that its name states. An unreadable one does not count."""
    if may_be_short(size_bytes) and _NAME.fullmatch(name := Path(path).name):
        with suppress(OSError), Path(path).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() != name
    return False


def find_short(root: Path) -> Iterator[Path]:
    """Yield the emptied and shortened files among `root/HEX[0:2]/HEX`."""
    for folder in sorted(root.glob("[0-9a-f]" * 2)):
        for path in folder.glob("*"):
            with suppress(OSError):  # deleted meanwhile
                if is_short(path, path.stat().st_size):
                    yield path
