"""Writes the `images/` of a fetched folder, accepting only files that match their records.

The files are the only state of a fetch. Each is written atomically and checked again by the next run, so an
interruption at any moment loses nothing. They are synced to disk together, before the final table is written.
"""

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.media.dataset.fetched_texts import image_file_name
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.media.pixels.frames import is_large
from facechain.media.pixels.pixel_hashing import (
    ImageRejected,
    decode_image,
    file_hash,
    is_known_by_file,
    pixel_hash,
)
from facechain.media.pixels.plain_images import pixel_hashes
from facechain.media.portraits.recipe import names_portraits
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.bounded_read import MAX_FILE_BYTES, read_file
from facechain.system.files.synced import sync_files
from facechain.system.processes import process_wide_lock
from facechain.system.workers.worker_calls import WorkerCalls

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import BatchMember

    from .readers_changes import ReadersChanges


_LARGE_IMAGE: Final = process_wide_lock()
"""Lets one thread at a time decode a large image, which may take 800 MB."""
GROUP_BYTES: Final = 2**22
"""The total size of the files from an earlier run that are read and then decoded as one group."""


class Origin(Enum):
    """Where a file came from."""

    KEPT = auto()
    DOWNLOADED = auto()
    GENERATED = auto()


class Match(Enum):
    """Which hashes of its record a file has."""

    BOTH = auto()
    PIXELS = auto()
    FILE = auto()
    """The file is the registered one, and its pixels depend on a decoder that this machine lacks."""


class ImageFiles:
    """The image files of a folder, and what became of each image so far. Threads may share it."""

    def __init__(
        self, folder: Path, on_count: Callable[[int], object], changes: ReadersChanges | None = None
    ) -> None:
        """List the files in `folder`. `on_count` is called with the number of finished images.

        `changes` gets a copy of each file before it is replaced.
        """
        self._changes = changes
        self._folder = folder
        self._on_count = on_count
        self._lock = threading.Lock()
        self._saving = threading.Lock()
        """Serialises writes, because threads that write small files at once only contend for the GIL."""
        self._calls = WorkerCalls()
        self.earlier = self._find_earlier()
        """The files that were there before this run. Like the other mappings, it goes by the name without suffix."""
        self.present = {stem: min(names) for stem, names in self.earlier.items()}
        """The file of each image, unless it was deleted or found to be wrong. The table has a row for exactly these."""
        self.saved: dict[str, str] = {}
        self.counts: Counter[Origin | Match] = Counter()
        self.failed: dict[str, str] = {}
        """Why an image's registration is false."""
        self.rejected: set[str] = set()
        """The images for which the node sent another file than the registered one."""
        self.unreadable: dict[str, str] = {}
        """The images that a node has but cannot read, with its reason."""
        self.replaced: list[str] = []
        self.deleted: list[str] = []
        self.undeleted: list[str] = []
        """The files of images that only an unsigned list calls withdrawn or erased."""
        self.spared: list[str] = []
        """The files that have the name of a withdrawn or erased image, but other pixels."""

    def _find_earlier(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for path in self._folder.iterdir():
            if path.suffix in IMAGE_SUFFIXES and path.is_file():
                found.setdefault(path.stem, []).append(path.name)
        return found

    def name_of(self, stem: str) -> str:
        """Return the name under which an image appears in the result of the fetch."""
        return stem

    def obtainable(self, images: Sequence[BatchMember]) -> Sequence[BatchMember]:
        """Return those of the images that can be downloaded or generated into this folder."""
        return images

    def expected_names(self, images: Sequence[BatchMember]) -> dict[str, str]:
        """Return `present` as it will be with these images, assuming that a batch's files have one format."""
        suffix = Path(min(self.present.values(), default="")).suffix or ".png"
        return {image.stem: image.stem + suffix for image in images} | self.present

    def lacking(self, images: Sequence[BatchMember]) -> list[BatchMember]:
        """Return those of the images that are still to be fetched."""
        return [image for image in images if image.stem not in self.saved and image.stem not in self.failed]

    def keep(self, images: Sequence[BatchMember]) -> None:
        """Accept those files of an earlier run that are intact."""
        named = ((image, name) for image in images for name in self.earlier[image.stem])
        read = ((item, read_file(f"{self._folder}/{item[1]}", MAX_FILE_BYTES)) for item in named)
        for group in in_groups(read):
            hashes = self._pixel_hashes(data for _, data in group)
            for position, ((image, name), data) in enumerate(group):
                is_same_file = file_hash(data) == image.record.file_hash
                match = _match(image, data, hashes.get(position), is_same_file=is_same_file)
                if image.stem in self.saved:
                    continue
                if match is None:
                    self.present.pop(image.stem, None)
                else:
                    self._count(image, name, Origin.KEPT, match)

    def add_downloads(self, images: Sequence[BatchMember], files: Sequence[bytes]) -> None:
        """Check and save the files that a node sent. An empty file is one that it lacks."""
        genuine = []
        for image, data in zip(images, files, strict=True):
            if data and file_hash(data) == image.record.file_hash:
                genuine.append((image, data))
            elif data:
                self.rejected.add(image.stem)
        self._add_genuine(genuine, Origin.DOWNLOADED)

    def _add_genuine(self, genuine: Sequence[tuple[BatchMember, bytes]], origin: Origin) -> None:
        """Check the pixels of files that have their registered hashes, and save them."""
        hashes = self._pixel_hashes(data for _, data in genuine)
        matches = [
            _match(image, data, hashes.get(position), is_same_file=True)
            for position, (image, data) in enumerate(genuine)
        ]
        with self._saving:
            for (image, data), match in zip(genuine, matches, strict=True):
                if match is None:
                    self.failed[image.stem] = "the registered file does not have the registered pixels"
                else:
                    self._save(image, data, origin, match)

    def _pixel_hashes(self, files: Iterable[bytes]) -> dict[int, bytes]:
        """Return the pixel hashes of the small files, keyed by their index in `files`.

        In a long job, worker processes compute them. Large files are left to threads, which need no copy.
        """
        return self._calls.call(pixel_hashes, [data if len(data) <= GROUP_BYTES else b"" for data in files])

    def close(self) -> None:
        """End the processes that decode the images of a large batch."""
        self._calls.close()

    def add_generated(self, image: BatchMember, pixels: bytes, data: bytes) -> None:
        """Save a generated image, if its pixel hash `pixels` is the registered one."""
        if pixels != image.record.pixel_hash:
            self.failed[image.stem] = "the registered model does not produce this image"
        else:
            match = Match.BOTH if file_hash(data) == image.record.file_hash else Match.PIXELS
            self._save(image, data, Origin.GENERATED, match)

    def remove(self, image: BatchMember) -> None:
        """Delete the image's file of an earlier run. A file with other pixels is the user's, and stays."""
        del self.present[image.stem]
        for name in self.earlier[image.stem]:
            is_empty = not read_file(f"{self._folder}/{name}", MAX_FILE_BYTES).strip(b"\0")
            if not is_empty and self._match_file(image, name) is None:
                self.spared.append(name)
            else:
                (self._folder / name).unlink(missing_ok=True)
                self.deleted.append(name)

    def sync(self) -> None:
        """Sync the saved images and the deletions to disk.

        Files kept from an earlier run are included, because an interrupted run has not synced them.
        """
        sync_files(f"{self._folder}/{name}" for name in (*self.saved.values(), *self.deleted))

    def _match_file(self, image: BatchMember, name: str) -> Match | None:
        data = read_file(f"{self._folder}/{name}", MAX_FILE_BYTES)
        return _match(image, data, None, is_same_file=file_hash(data) == image.record.file_hash)

    def _save(self, image: BatchMember, data: bytes, origin: Origin, match: Match) -> None:
        name = image_file_name(image.stem, data)
        if name in self.earlier.get(image.stem, ()):
            if self._changes is not None:
                self._changes.save(f"{self._folder.name}/{name}", data)
            self.replaced.append(name)
        write_file(f"{self._folder}/{name}", data, durability=Durability.NONE)
        self._count(image, name, origin, match)

    def _count(self, image: BatchMember, name: str, origin: Origin, match: Match) -> None:
        with self._lock:
            self.saved[image.stem] = self.present[image.stem] = name
            self.counts[origin] += 1
            self.counts[match] += 1
            self._on_count(len(self.saved))


def in_groups[ItemT](files: Iterable[tuple[ItemT, bytes]]) -> Iterator[list[tuple[ItemT, bytes]]]:
    """Split `(item, file contents)` pairs into groups with about `GROUP_BYTES` of file contents each."""
    group, size_bytes = [], 0
    for file in files:
        group.append(file)
        size_bytes += len(file[1])
        if size_bytes >= GROUP_BYTES:
            yield group
            group, size_bytes = [], 0
    if group:
        yield group


def _match(image: BatchMember, data: bytes, pixels: bytes | None, *, is_same_file: bool) -> Match | None:
    """Compare a file with an image's record. `pixels` is the file's pixel hash, if that is known."""
    try:
        if pixels is None:
            with _LARGE_IMAGE if is_large(data) else nullcontext():
                pixels = pixel_hash(decode_image(data))
    except ImageRejected as error:
        if error.code != "image-library":
            return None
    if pixels == image.record.pixel_hash:
        return Match.BOTH if is_same_file else Match.PIXELS
    # Generated batches are lossless. There, a lossy file could be a photograph under a portrait's pixel hash.
    provenance = image.part.provenance
    is_generated = provenance.header.micro_batch > 0 or names_portraits(provenance)
    return Match.FILE if is_same_file and not is_generated and is_known_by_file(data) else None
