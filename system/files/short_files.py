"""Finds files that a power cut has emptied or truncated, without needing an intact copy to compare.

A file that was not flushed to disk can keep its name but lose its end. File systems write whole sectors, so
the size of such a file is a multiple of the sector size. Only the few files with such a size need to be read.
"""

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
    """Return whether a file that is named after its SHA-256 was truncated by a power cut.

    This is assumed if its size passes `may_be_short` and its content does not match its name. An unreadable
    file gives False.
    """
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
