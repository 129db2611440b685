"""Stores small copies (*references*) of images whose authors registered them without giving nodes the files.

The node compares a queried image with such a copy to confirm that they look alike. The copies are never
served.
"""

from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from facechain.media.matching.comparison import Comparison
from facechain.media.matching.private_image_thumbnail import REFERENCE_BYTES_MAX, compare_with_reference
from facechain.media.pixels.pixel_hashing import Pixels

from .fetched_cache import FetchedImages


class _ReferenceFiles(FetchedImages):
    """The folder of reference copies.

    Each copy is named by its original's hash, so its content cannot be checked against its name. Only an
    empty file is known to be incomplete.
    """

    def _is_short(self, path: str, size_bytes: int) -> bool:
        return size_bytes == 0


class References:
    """A folder of small copies of registered images, kept only to confirm that a queried image looks the same.

    Each is named by the original file's hash. The oldest are evicted when the quota is full. Calls do file
    I/O.
    """

    def __init__(self, root: Path, *, quota_bytes: int) -> None:
        """Store small copies of unpublished images in `root`, using at most `quota_bytes`. A quota of 0 stores none."""
        self._files = _ReferenceFiles(root, quota_bytes=quota_bytes)
        self._is_counted = False

    def keep(self, references: Mapping[bytes, bytes], time_s: int) -> bool:
        """Store and sync small copies of images. Return False if they do not fit in the disk quota.

        `references` maps each original's file hash to its small copy. `time_s` is the Unix time at which the
        copies were received. Raises OSError.
        """
        if not self._is_counted:
            self._files.count_files()
            self._is_counted = True
        for digest, data in references.items():
            stored = self._files.get(digest, size=REFERENCE_BYTES_MAX)
            if stored and stored != data and data.startswith(stored):  # a power cut has shortened it
                self._files.remove((digest,))
        if not self._files.keep(references, time_s):
            return False
        self._files.sync(references)
        return True

    def compare(self, image: Pixels, file_hash: bytes) -> Comparison | None:
        """Compare `image` with the stored thumbnail of the registered file `file_hash`. Return None if there is none."""
        # Pass a size to skip the hash check: a reference is named by the original's hash, not its own.
        data = self._files.get(file_hash, size=REFERENCE_BYTES_MAX)
        return None if data is None else compare_with_reference(image, data)

    def remove(self, digests: Iterable[bytes]) -> int:
        """Delete the stored thumbnails of the images with these file hashes, and return how many existed."""
        digests = list(digests)
        self._files.remove_leftovers(digests)
        return self._files.remove(digests)

    def digests(self) -> Iterator[bytes]:
        """Yield the file hash of each registered image of which this folder has a small copy."""
        return self._files.digests()
