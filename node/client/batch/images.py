"""The images of a batch: examined many at once, in a bounded pool of threads and in processes beside this one.

Owns who examines which images, and the manifest over all of them. It opens no file itself. The facts and their order do not
depend on the number of threads and processes, nor on which images are examined together.
"""

from __future__ import annotations

import json
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from ....media.files.source import FolderSource, Source
from .beside import ProcessBeside, can_start
from .examining import ImageFacts, examine_names
from .source import BatchRejected

MANIFEST_FORMAT: Final = "facechain-manifest-1"
IMAGES_MAX: Final = 2**20
DECODERS: Final = min(8, (os.cpu_count() or 1) + 1)
"""Threads that read and decode images; files, decoders, hashes and arrays need no interpreter's lock."""

GROUP_IMAGES: Final = 256
SMALL_BYTES: Final = 2**14
"""Images that are examined together, and the size of their files: small ones cost less in arrays."""

GROUPS_EACH: Final = 4
"""Groups for each thread at least, so that none is left with most of a small folder."""

DECODE_AHEAD: Final = 2 * DECODERS
SMALL_AHEAD: Final = 16
"""Groups of images under way at once, and of small ones where processes take some of them."""

PROCESSES: Final = min(7, (os.cpu_count() or 1) - 1)
PROCESSES_FROM: Final = 4_096
"""Processes beside this one, and the number of small images for which they are worth starting."""

Progress = Callable[[int, int], None]
"""Called with (images done, images in all)."""


def manifest_bytes(images: Sequence[ImageFacts]) -> bytes:
    """Return the manifest byte for byte as it is hashed (docs/batch-folder.md)."""
    objects = [
        {"media_type": image.media_type, "name": image.file_hash.hex(), "size": image.size_bytes}
        for image in images
    ]
    content = {"format": MANIFEST_FORMAT, "objects": objects}
    return json.dumps(content, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode() + b"\n"


def examine_all(path: Path, source: Source, names: Sequence[str], on_progress: Progress) -> list[ImageFacts]:
    """Decode every image in a bounded pool; BatchRejected at the first one that is refused or of another size."""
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
    """Examine images in a bounded pool; yield what is known of each in order, or why it cannot be registered.

    Small files are examined a group at a time: threads that read many of them wait for each other. Where a folder has
    thousands, other processes take some of them.
    """
    if not names:
        raise BatchRejected(str(path), expected="at least one image", got="none")
    if len(names) > IMAGES_MAX:
        raise BatchRejected(str(path), expected=f"at most {IMAGES_MAX} images", got=str(len(names)))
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
                    small.expect(len(names) - done)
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
    """Groups of small images, each examined where there is a place: one here, and one in every process beside this one."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._processes: list[ProcessBeside] = []
        self._places: SimpleQueue[ProcessBeside | None] = SimpleQueue()
        self._places.put(None)

    @property
    def ahead(self) -> int:
        """Groups under way at once; while a process starts, others examine as many."""
        return SMALL_AHEAD if self._processes else 1

    def expect(self, images: int) -> None:
        """Start processes if so many images are worth it."""
        # They open files by path, so they would follow a link that the source refuses.
        is_plain = isinstance(self._source, FolderSource) and not self._source.refused
        is_worth_it = images >= PROCESSES_FROM and is_plain and can_start()
        if self._processes or not is_worth_it:
            return
        with suppress(OSError):
            for _ in range(PROCESSES):
                self._processes.append(ProcessBeside())
                self._places.put(self._processes[-1])

    def examine(self, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
        """Return what is known of each image, in order."""
        place = self._places.get()
        try:
            return examine_names(self._source, names) if place is None else place.examine(self._source, names)
        finally:
            if place is None or place.is_alive:
                self._places.put(place)

    def close(self) -> None:
        """End the processes."""
        for process in self._processes:
            process.close()


def _are_small(examined: Sequence[ImageFacts | BatchRejected]) -> bool:
    sizes = [found.size_bytes for found in examined if isinstance(found, ImageFacts)]
    return bool(sizes) and sum(sizes) < SMALL_BYTES * len(sizes)


def _check_size(source: Source, first: ImageFacts, image: ImageFacts) -> None:
    if (image.width, image.height) != (first.width, first.height):
        raise BatchRejected(
            source.describe(image.name),
            expected=f"{first.width} x {first.height} pixels as {first.name}",
            got=f"{image.width} x {image.height}",
            advice="submit images of each size as a batch of its own",
        )
