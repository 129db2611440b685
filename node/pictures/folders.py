"""The images that this node has: those that were uploaded, and those that it fetched from peers.

Owns where they lie in the data directory.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from .bucket_files import BucketFiles
from .fetched import FetchedImages
from .hidden import HiddenPictures
from .references import References
from .uploaded import UploadedFiles

FETCHED: Final = "fetched"
"""Folder of fetched images, in that of the uploaded ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFolders:
    """Both at once."""

    uploaded: UploadedFiles
    fetched: FetchedImages
    hidden: HiddenPictures = field(default_factory=HiddenPictures)
    """They are handed to nobody and not fetched."""
    references: References | None = None
    on_erased: list[Callable[[Collection[bytes]], object]] = field(default_factory=list)
    """Called, in a worker thread, for whoever keeps something that was made from the files."""

    @classmethod
    def at(
        cls, root: Path, *, fetched_bytes: int, hidden: Path | None = None, remote: BucketFiles | None = None
    ) -> Self:
        """Return the folders under one; nothing is made or looked at yet."""
        fetched = FetchedImages(root / FETCHED, quota_bytes=fetched_bytes)
        return cls(uploaded=UploadedFiles(root, remote), fetched=fetched, hidden=HiddenPictures(hidden))

    def get(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return an image's bytes, or the first of them; None when it is not here, or hidden."""
        if digest in self.hidden:
            return None
        data = self.uploaded.get(digest, size=size)
        return self.fetched.get(digest, size=size) if data is None else data

    def __contains__(self, digest: bytes) -> bool:
        return digest in self.uploaded or digest in self.fetched

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return which of these images are here."""
        return self.uploaded.among(digests) | self.fetched.among(digests)

    def held(self, digests: Sequence[bytes]) -> list[int]:
        """Return which of them can be had here, by their numbers."""
        here = self.among(digests)
        shown = here - self.hidden.among(here)
        return [number for number, digest in enumerate(digests) if digest in shown]

    def digests(self) -> set[bytes]:
        """Return the hashes of all files and references."""
        references = () if self.references is None else self.references.digests()
        return {*self.uploaded.digests(), *self.fetched.digests(), *references}

    def erase(self, digests: Collection[bytes]) -> int:
        """Delete files, their references and what was made from them; return how many files and references went."""
        deleted = self.uploaded.remove(digests) + self.fetched.remove(digests)
        deleted += 0 if self.references is None else self.references.remove(digests)
        for forget in tuple(self.on_erased):
            forget(digests)
        return deleted
