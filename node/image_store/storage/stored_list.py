"""Reads a file list on the node's disk, for uploads, pages, zips and tables.

Checking a million lines takes seconds, so each list is checked once, and the results are kept in caches of
limited size. The paths are not kept in memory. A download reads each path from disk, using the offset of its
line. Calls block, so make them in an executor.
"""

import posixpath
import sys
import threading
from array import array
from binascii import unhexlify
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.file_list import FileList, FolderSummary, ListedFile, in_record_order, summarize
from facechain.node.base.sized_cache import SizedCache
from facechain.system.errors import FileRejected

from .attached_files import has_hash

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch


SHOWN_FILES: Final = 200
SHOWN_RARE_FILES: Final = 50
"""Number of attachments with a rare suffix that are shown in addition to `SHOWN_FILES`.

Without them, thousands of masks could push the licence off the page.
"""
SHOWN_OF_A_KIND: Final = 5
USUAL_COPIES: Final = 8
"""Number of paths that may have the same content. Further copies count against `EXTRA_COPY_BYTES_MAX`."""
EXTRA_COPY_BYTES_MAX: Final = 4 * 2**30
"""Maximum total size in one zip of the copies beyond `USUAL_COPIES`.

A node stores identical files only once, but a zip repeats them. Without this limit, one upload listed under a
million paths would give a zip of petabytes.
"""
ZIP_PATH_BYTES_MAX: Final = 2**27
"""Maximum total size of the paths in one zip.

The zip's central directory contains every path, and stays in memory until the download ends.
"""

_README_NAMES: Final = frozenset(map(str.lower, ("README", "README.md", "README.rst", "README.txt")))
_BUCKETS: Final = 2**15
_OBJECT_BYTES: Final = 256
"""A generous estimate of Python's memory overhead for one hash bucket or one listed file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderOverview:
    """What a page shows of a file list."""

    summary: FolderSummary
    attachments: tuple[ListedFile, ...]
    """The first `SHOWN_FILES` attachments, followed by a few with other suffixes."""
    readme: ListedFile | None
    fits_in_zip: bool

    @property
    def memory_bytes(self) -> int:
        return sum(sys.getsizeof(file.path) + _OBJECT_BYTES for file in self.attachments)


class PackedFiles:
    """A compact set of file hashes with their sizes. It needs a third of the memory of a `set`."""

    def __init__(self) -> None:
        # Python's hash has a random key, so no author can put all files into one bucket.
        self._buckets: defaultdict[int, bytes] = defaultdict(bytes)

    def add(self, file: RecordedFile) -> bool:
        """Add a file, or return False if `USUAL_COPIES` files with the same content were already added."""
        packed = file.packed()
        bucket = hash(packed) % _BUCKETS
        if self._buckets[bucket].count(packed) >= USUAL_COPIES:
            return False
        self._buckets[bucket] += packed
        return True

    def __contains__(self, file: RecordedFile) -> bool:
        packed = file.packed()
        return packed in self._buckets.get(hash(packed) % _BUCKETS, b"")

    @property
    def memory_bytes(self) -> int:
        return sum(len(bucket) + _OBJECT_BYTES for bucket in self._buckets.values())


# Each cache has room for the longest list. In place of a result, it keeps the reason why a list is invalid.
_OVERVIEWS: Final = SizedCache[Path, FolderOverview | str](16 * 2**20)
_ATTACHMENTS: Final = SizedCache[Path, PackedFiles | str](100 * 2**20)
_OFFSETS: Final = SizedCache[tuple[Path, bytes], "array[int] | str"](24 * 2**20)
_ENTRY_BYTES: Final = 2**13
_SHORT_LIST_BYTES: Final = 2**20
_READING: Final = threading.RLock()
"""Lets only one long file list be indexed at a time.

This limits memory use, and concurrent requests for the same list can share the result.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredList:
    """A file list on disk, in a file that is named by its hash.

    The methods raise FileRejected if the list is invalid, and OSError if its file is damaged.
    """

    path: Path

    def overview(self) -> FolderOverview:
        return _cached(self.path, _OVERVIEWS, self.path, lambda: self._index()[0])

    def attached(self) -> PackedFiles:
        return _cached(self.path, _ATTACHMENTS, self.path, lambda: self._index()[1])

    def files(self) -> Iterator[ListedFile]:
        """Yield the loose images and the attachments, which are the files that a node can have."""
        return (file for file in self._files(b"") if not (file.is_shard or file.is_packed))

    def files_and_shards(self) -> Iterator[ListedFile]:
        """Yield every file of the author's folder."""
        return (file for file in self._files(b"") if not file.is_packed)

    def attachments(self) -> Iterator[ListedFile]:
        if self.overview().summary.attachments:
            yield from self._files(b"attachment")

    def images(
        self, batch: RegisteredBatch, members: Iterable[BatchMember]
    ) -> Iterator[tuple[BatchMember, ListedFile]]:
        """Yield each image in `members` with its entry in the file list. `batch` must have all its parts."""
        offsets, starts, count = self.image_offsets(batch), dict[bytes, int](), 0
        for part in batch.parts:
            starts[part.id], count = count, count + len(part.records)
        with self.path.open("rb") as stream:
            for member in members:
                stream.seek(offsets[starts[member.part.id] + member.index])
                yield member, _split(stream.readline())

    def image_offsets(self, batch: RegisteredBatch) -> array[int]:
        """Return the byte offset of each image's line in the file list. `batch` must have all its parts."""
        hashes = (digest for part in batch.parts for digest in part.records.file_hashes())
        return self._offsets([part.id for part in batch.parts], hashes, len(batch))

    def images_at(
        self, numbers: Iterable[int], *, parts: Sequence[bytes], file_hashes: Iterable[bytes], count: int
    ) -> list[ListedFile]:
        """Return the entries of a few images, which are numbered from 0 across all the `parts` of their batch.

        `file_hashes` has the hashes of the batch's `count` images. It is read only if their offsets are not cached.
        """
        offsets, files = self._offsets(parts, file_hashes, count), []
        with self.path.open("rb") as stream:
            for number in numbers:
                stream.seek(offsets[number])
                files.append(_split(stream.readline()))
        return files

    def _offsets(self, parts: Sequence[bytes], hashes: Iterable[bytes], count: int) -> array[int]:
        key = self.path, sha256(b"".join(parts))

        def match() -> array[int]:
            # A page waits for this, so only the hash of each line is parsed.
            images = ((unhexlify(line.split(b" ", 2)[1]), offset) for offset, line in self._lines(b"image"))
            # One image too many is enough to refuse the list.
            offsets = array("I", in_record_order(islice(images, count + 1), hashes))
            _OFFSETS.put(key, offsets, sys.getsizeof(offsets) + _ENTRY_BYTES)
            return offsets

        return _cached(self.path, _OFFSETS, key, match)

    def _files(self, kind: bytes) -> Iterator[ListedFile]:
        return (_split(line) for _, line in self._lines(kind))

    def _lines(self, kind: bytes) -> Iterator[tuple[int, bytes]]:
        self.overview()  # checks the list, unless that was done
        with self.path.open("rb") as stream:
            offset = len(stream.readline())
            for line in stream:
                if line.startswith(kind):
                    yield offset, line
                offset += len(line)

    def _index(self) -> tuple[FolderOverview, PackedFiles]:
        if not has_hash(self.path, bytes.fromhex(self.path.name)):
            raise OSError(f"{self.path} is missing or damaged")
        overview, attached = _survey(FileList(lambda: self.path.open("rb")))
        _OVERVIEWS.put(self.path, overview, overview.memory_bytes + _ENTRY_BYTES)
        _ATTACHMENTS.put(self.path, attached, attached.memory_bytes + _ENTRY_BYTES)
        return overview, attached


def _cached[K, V](path: Path, cache: SizedCache[K, V | str], key: K, fill: Callable[[], V]) -> V:
    """Return a cached value, or else call `fill`, which computes and caches it."""
    if (found := cache.get(key)) is None:
        with _READING if path.stat().st_size > _SHORT_LIST_BYTES else nullcontext():
            if (found := cache.get(key)) is None:
                try:
                    return fill()
                except FileRejected as error:
                    cache.put(key, error.message, _ENTRY_BYTES)
                    raise
    if isinstance(found, str):
        raise FileRejected(found)
    return found


def _split(line: bytes) -> ListedFile:
    """Parse a line of a file list that has already been validated."""
    return ListedFile.of_line(*line[:-1].decode().split(" ", 3))


def _survey(files: FileList) -> tuple[FolderOverview, PackedFiles]:
    attachments, readmes = list[ListedFile](), list[ListedFile]()
    images, attached = PackedFiles(), PackedFiles()
    kinds = Counter[str]()
    extra_bytes = path_bytes = 0

    def noted() -> Iterator[ListedFile]:
        nonlocal extra_bytes, path_bytes
        for file in files:
            if file.is_shard:  # a node takes none, because an erasure could not reach into it
                yield file
                continue
            path_bytes += len(file.path.encode())
            same_kind = images if file.is_image else attached
            if not same_kind.add(file.content):
                extra_bytes += file.size_bytes
            if not file.is_image and len(attachments) < SHOWN_FILES + SHOWN_RARE_FILES:
                kind = posixpath.splitext(file.path)[1]
                if len(attachments) < SHOWN_FILES or kinds[kind] < SHOWN_OF_A_KIND:
                    attachments.append(file)
                    kinds[kind] += 1
            if not file.is_image and file.path.lower() in _README_NAMES:
                readmes.append(file)
            yield file

    summary = summarize(noted())
    overview = FolderOverview(
        summary=summary,
        attachments=tuple(attachments),
        readme=next(iter(readmes), None),
        fits_in_zip=extra_bytes <= EXTRA_COPY_BYTES_MAX and path_bytes <= ZIP_PATH_BYTES_MAX,
    )
    return overview, attached
