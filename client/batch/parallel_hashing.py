"""Hashes the images of a batch in parallel, with threads and worker processes, and builds the batch's manifest.

The results and their order do not depend on the number of threads and processes, or on how images are
grouped.
"""

import io
import json
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from facechain.media.formats.identification import PNG
from facechain.media.pixels.png_batch_decoder import MANY_SIDE_PIXELS_MAX
from facechain.system.files.file_sources import FolderSource, Source
from facechain.system.resources import usable_cores
from facechain.system.workers.python_process import can_start

from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts, examine_names
from .hashing_worker_process import HashingWorker, has_metadata_facts
from .sharded_folder import ShardedFolder

MANIFEST_FORMAT: Final = "facechain-manifest-1"
IMAGES_MAX: Final = 2**20
DECODERS: Final = min(8, usable_cores() + 1)
"""The number of threads that read and decode images. That work mostly releases the GIL."""

GROUP_IMAGES: Final = 256
SMALL_BYTES: Final = 2**14
"""If the mean size of a batch's files is below this many bytes, they count as small and are decoded in bulk."""

GROUPS_EACH: Final = 4
"""A folder's images are split into at least this many work units for each thread, so that all threads get work."""

DECODE_AHEAD: Final = 2 * DECODERS
SMALL_AHEAD: Final = 16
"""How many groups of small images are queued for hashing at once while worker processes are running."""

PROCESSES: Final = min(7, usable_cores() - 1)
PROCESSES_FROM: Final = 4_096
"""Minimum number of small images for which worker processes are worth starting."""
WEIGHT_BYTES: Final = 2**13
"""A file counts as one extra image towards `PROCESSES_FROM` for each multiple of this size.

Larger files take longer to process.
"""

Progress = Callable[[int, int], None]
"""A progress callback, called with the number of images done and the total."""


def manifest_bytes(images: Sequence[ImageFacts]) -> bytes:
    """Return the exact bytes of the batch's manifest.json, whose hash is registered (docs/formats.md)."""
    data = io.BytesIO()  # a dictionary for each image would take four times the memory
    data.write(f'{{"format":"{MANIFEST_FORMAT}","objects":['.encode())
    for number, image in enumerate(images):
        kind, name = json.dumps(image.media_type), image.file_hash.hex()
        data.write(b"," if number else b"")
        data.write(f'{{"media_type":{kind},"name":"{name}","size":{image.size_bytes}}}'.encode())
    data.write(b"]}\n")
    return data.getvalue()


def examine_all(path: Path, source: Source, names: Sequence[str], on_progress: Progress) -> list[ImageFacts]:
    """Hash a batch's images in parallel, and return the results in order.

    Raise BatchRejected at the first image that is invalid, or whose width or height differs from the first
    one's.
    """
    images: list[ImageFacts] = []
    for found in examine_each(path, source, names, on_progress):
        if isinstance(found, BatchRejected):
            raise found
        images.append(found)
        _check_size(source, images[0], found)
    return images


def examine_each(
    path: Path, source: Source, names: Sequence[str], on_progress: Progress
) -> Iterator[ImageFacts | BatchRejected]:
    """Hash images in parallel, and yield each one's hashes, or the reason why it cannot be registered.

    The results are in the order of `names`. Small files are not spread over threads, which would contend for
    the GIL. If there are thousands of them, worker processes share the work instead.
    """
    if not names:
        raise BatchRejected(f"{path} contains no images")
    if len(names) > IMAGES_MAX:
        raise BatchRejected(
            f"{path} has {len(names)} images, but the limit is {IMAGES_MAX}",
            advice="split it into smaller batches",
        )
    size = max(1, min(GROUP_IMAGES, len(names) // (GROUPS_EACH * DECODERS)))
    groups = (names[start : start + size] for start in range(0, len(names), size))
    done, ahead = 0, 1
    with (
        closing(_SmallImages(source)) as small,
        ThreadPoolExecutor(DECODERS, thread_name_prefix="decode") as pool,
    ):
        examine = small.examine
        waiting: deque[Future[list[ImageFacts | BatchRejected]]] = deque()
        try:
            while True:
                while len(waiting) < ahead and (group := next(groups, None)) is not None:
                    waiting.append(pool.submit(examine, group))
                if not waiting:
                    return
                examined = waiting.popleft().result()
                if _are_small(examined):
                    small.expect((len(names) - done) * _weight(examined))
                    examine, ahead = small.examine, small.ahead
                else:
                    examine, ahead = partial(examine_names, source), DECODE_AHEAD
                for found in examined:
                    done += 1
                    yield found
                    on_progress(done, len(names))
        finally:
            pool.shutdown(wait=False, cancel_futures=True)


class _SmallImages:
    """Hashes small images in this process and, if there are many, in worker processes too.

    Each process handles one group of images at a time.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._workers: HashingWorker | None = None
        self._free_slots: SimpleQueue[HashingWorker | None] = SimpleQueue()
        """One item for each process that can take a group of images. None stands for this process."""
        self._free_slots.put(None)

    @property
    def ahead(self) -> int:
        """How many groups of images to queue for hashing at once: one, or several if there are worker processes."""
        return SMALL_AHEAD if self._workers else 1

    def expect(self, images: int) -> None:
        """Use worker processes from now on, if the number of `images` still to be hashed makes that worthwhile."""
        # Workers open files by path, so they would follow a symbolic link that the source refuses.
        is_plain = isinstance(self._source, FolderSource) and not self._source.refused
        is_usable = is_plain or isinstance(self._source, ShardedFolder)
        is_worth_it = images >= PROCESSES_FROM and PROCESSES > 0 and is_usable and can_start()
        if self._workers or not is_worth_it:
            return
        self._workers = HashingWorker()
        for _ in range(PROCESSES):
            self._free_slots.put(self._workers)

    def examine(self, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
        """Hash a group of images in the next free process. Return each one's `ImageFacts` or error, in order."""
        slot = self._free_slots.get()
        try:
            return examine_names(self._source, names) if slot is None else slot.examine(self._source, names)
        finally:
            if slot is None or slot.is_alive:
                self._free_slots.put(slot)

    def close(self) -> None:
        """End the worker processes."""
        if self._workers:
            self._workers.close()


def _are_small(examined: Sequence[ImageFacts | BatchRejected]) -> bool:
    """Return whether the files have few bytes, or are unmarked PNGs of a size that is decoded in bulk."""
    images = [found for found in examined if isinstance(found, ImageFacts)]
    has_few_bytes = sum(image.size_bytes for image in images) < SMALL_BYTES * len(images)
    return has_few_bytes or (bool(images) and all(map(_suits_bulk_decoding, images)))


def _weight(examined: Sequence[ImageFacts | BatchRejected]) -> int:
    size_bytes = sum(found.size_bytes for found in examined if isinstance(found, ImageFacts))
    return 1 + size_bytes // (WEIGHT_BYTES * len(examined))


def _suits_bulk_decoding(image: ImageFacts) -> bool:
    is_small = max(image.width, image.height) <= MANY_SIDE_PIXELS_MAX
    return is_small and image.media_type == PNG.media_type and not has_metadata_facts(image)


def _check_size(source: Source, first: ImageFacts, image: ImageFacts) -> None:
    if (image.width, image.height) != (first.width, first.height):
        raise BatchRejected(
            f"{source.describe(image.name)} is {image.width} x {image.height} pixels, but {first.name} is {first.width} x {first.height}",
            advice="submit a separate batch for each image size",
        )
