"""The images that this node has: those that were uploaded, and those that it fetched from peers.

Owns where they lie in the data directory.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from .bucket_files import BucketFiles
from .fetched import FetchedImages
from .hidden import HiddenPictures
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
        shown = self.among(digests).difference(self.hidden.all())
        return [number for number, digest in enumerate(digests) if digest in shown]
