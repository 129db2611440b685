"""A folder of files by the SHA-256 of their bytes, in sub-folders by the first two digits.

Owns the layout, and that a file is there whole or not at all. What may be in it, and how much, is up to whoever holds it.
Calls do file I/O; make them in an executor.
"""

# ruff: noqa: PTH108, PTH110, PTH123, PTH208 - thousands of images come at once; paths as objects would double the time

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from ...consensus.base.hashing import HASH_BYTES, sha256
from ...media.files.writing import Durability, write_file

FOLDER_MODE: Final = 0o700
FILE_MODE: Final = 0o666
"""Less what the process masks."""

NAME_CHARACTERS: Final = 2 * HASH_BYTES


LISTED_FROM: Final = 10_000
"""Files that are asked after at once, from which a list of each sub-folder is sooner read than they are looked up. Peers
cannot ask after so many (`MAX_FILES_LISTED`): a list takes the longer, the more there are."""


class HashedFiles:
    """A folder of files named by their SHA-256. Nothing is remembered: what counts is what is on the disk."""

    def __init__(self, root: Path) -> None:
        """`root` is made when the first file comes."""
        self.root = root

    def path(self, digest: bytes) -> str:
        """Return where a file is, or would be."""
        name = digest.hex()
        return f"{self.root}/{name[:2]}/{name}"

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return a file's bytes, or the first of them; None when it is not here.

        A whole file that a power cut damaged is removed, so that it can come again: a peer would be banned for it.
        """
        path = self.path(digest)
        try:
            with open(path, "rb", buffering=0) as file:
                data = file.read(size)
        except FileNotFoundError:
            return None
        if size < 0 and sha256(data) != digest:
            with suppress(FileNotFoundError):
                os.unlink(path)
            return None
        return data

    def __contains__(self, digest: bytes) -> bool:
        return os.path.exists(self.path(digest))

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these files are here."""
        if len(digests) < LISTED_FROM:
            return {digest for digest in digests if digest in self}
        wanted: dict[int, list[bytes]] = {}
        for digest in digests:
            wanted.setdefault(digest[0], []).append(digest)
        found = set[bytes]()
        for first, some in wanted.items():
            with suppress(OSError):  # no file of this sub-folder came yet, or none can be read
                names = set(os.listdir(f"{self.root}/{first:02x}"))
                found.update(digest for digest in some if digest.hex() in names)
        return found

    def files(self) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the path and state of every file; unfinished ones are removed, and strangers passed over."""
        for folder in filter(Path.is_dir, self.root.glob("??")):
            with os.scandir(folder) as found:
                for item in found:
                    with suppress(FileNotFoundError):  # removed meanwhile
                        if item.name.startswith("."):
                            os.unlink(item.path)
                        elif len(item.name) == NAME_CHARACTERS:
                            yield item.path, item.stat()

    def written_before(self, time_s: float, *, first: int) -> list[bytes]:
        """Return the files of one sub-folder that came before a Unix time, by a date that no copy takes along."""
        found = []
        with suppress(FileNotFoundError), os.scandir(f"{self.root}/{first:02x}") as items:
            for item in items:
                with suppress(FileNotFoundError, ValueError):  # removed meanwhile, or a stranger
                    if len(item.name) == NAME_CHARACTERS and item.stat().st_ctime < time_s:
                        found.append(bytes.fromhex(item.name))
        return found

    def write(self, digest: bytes, data: bytes, *, time_s: int | None = None) -> None:
        """Write a file, dated `time_s` if given (Unix seconds). It is a cache and needs no sync."""
        path = self.path(digest)
        write = partial(write_file, path, data, mode=FILE_MODE, durability=Durability.NONE, modified_s=time_s)
        try:
            write()
        except FileNotFoundError:  # the first image of its sub-folder
            Path(path).parent.mkdir(FOLDER_MODE, parents=True, exist_ok=True)
            write()
