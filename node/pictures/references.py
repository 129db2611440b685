"""Small copies of images whose files are not published. The node compares uploads with them and never shows them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from ...media.matching.comparison import Comparison
from ...media.matching.reference import REFERENCE_BYTES_MAX, compare_with_reference
from ...media.pixels.image import Pixels
from .fetched import FetchedImages


class References:
    """References by the hash of the registered file, within a quota: the oldest go first. Calls do file I/O."""

    def __init__(self, root: Path, *, quota_bytes: int) -> None:
        """Keep them in `root`; a quota of 0 keeps none."""
        self._files = FetchedImages(root, quota_bytes=quota_bytes)
        self._is_counted = False

    def keep(self, references: Mapping[bytes, bytes], time_s: int) -> bool:
        """Keep references that came at a Unix time; False when there is no room. Raises OSError."""
        if not self._is_counted:
            self._files.count_files()
            self._is_counted = True
        return self._files.keep(references, time_s)

    def compare(self, image: Pixels, file_hash: bytes) -> Comparison | None:
        """Compare an image with the reference of a registered file; None without one."""
        # With a size, since a whole file would be checked against its name.
        data = self._files.get(file_hash, size=REFERENCE_BYTES_MAX)
        return None if data is None else compare_with_reference(image, data)

    def remove(self, digests: Iterable[bytes]) -> int:
        """Delete references; return how many were here."""
        return self._files.remove(digests)

    def digests(self) -> Iterator[bytes]:
        """Yield the file hashes of all."""
        return self._files.digests()
