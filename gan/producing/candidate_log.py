"""Saves each micro-batch of candidates as it arrives, so that a stopped run need not generate it again.

The pixels go into a spool, and a line of JSON for each micro-batch into a log. A later run passes the saved
micro-batches through the same selection as new ones, and so gives the batch of an unbroken run. Nothing is synced
to disk. Instead each line has a checksum, and the run goes on from the first micro-batch that fails it.
"""

import json
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import IO

import numpy as np

from facechain.gan.base.json_files import canonical_json
from facechain.gan.real_faces.datasets import Pixels

from .chunk import Chunk
from .image_spool import ImageSpool

type Draw = Callable[[range], Iterator[Chunk]]
"""Yields a filtered chunk for each of the micro-batches with these numbers."""


class CandidateLog:
    """Yields consecutive micro-batches, and collects all their images in `spool`.

    `pixels` and `log` are open files, which hold what an earlier run saved.
    """

    def __init__(self, pixels: IO[bytes], log: IO[bytes]) -> None:
        self.spool = ImageSpool(pixels)
        self._log = log
        log.seek(0)

    def began_on_gpu(self) -> bool:
        """Return whether a GPU computed the first saved micro-batch. Call this before `candidates`."""
        line = self._log.readline()
        self._log.seek(0)
        with suppress(KeyError, TypeError, ValueError):
            return bool(json.loads(line)["computed_by"]["device"] == "cuda")
        return False

    def candidates(self, draw: Draw, blocks: range, micro_batch: int) -> Iterator[Chunk]:
        """Yield the micro-batches `blocks`: first those that are saved, and then the others from `draw`."""
        while blocks and (saved := self._read_next(blocks[0], micro_batch)) is not None:
            yield saved
            blocks = blocks[1:]
        saving: deque[Future[Chunk]] = deque()
        # Each is saved while the caller works on the one before. Unlike `map`, this cancels none if the run stops.
        with ThreadPoolExecutor(1, thread_name_prefix="save") as saver:
            for block, chunk in zip(blocks, draw(blocks) if blocks else (), strict=True):
                saving.append(saver.submit(self._save, block, chunk))
                if len(saving) > 1:
                    yield saving.popleft().result()
        yield from map(Future.result, saving)

    def _read_next(self, block: int, micro_batch: int) -> Chunk | None:
        start, line = self._log.tell(), self._log.readline()
        try:
            entry = json.loads(line)
            images = self.spool.read_ahead(tuple(entry["shape"]))
            is_intact = entry.pop("crc32") == _checksum(entry, images) and entry["block"] == block
        except KeyError, TypeError, ValueError:
            is_intact = False
        if not (is_intact and line.endswith(b"\n")):
            self._log.truncate(self._log.seek(start))
            return None
        self.spool.adopt(images)
        indices = range(block * micro_batch, block * micro_batch + len(images))
        return Chunk(
            indices=indices, pixels=images, rejected=entry["rejected"], computed_by=entry["computed_by"]
        )

    def _save(self, block: int, chunk: Chunk) -> Chunk:
        images = chunk.pixels
        if chunk.rejected:  # they may be copies of real faces, and must not stay on the disk
            images = images.copy()
            images[chunk.rejected] = 0
        self.spool.append(images)
        entry = {
            "block": block,
            "shape": images.shape,
            "rejected": list(chunk.rejected),
            "computed_by": dict(chunk.computed_by),
        }
        self._log.write(canonical_json(entry | {"crc32": _checksum(entry, images)}))
        self._log.flush()
        return chunk


def _checksum(entry: object, images: Pixels) -> int:
    return zlib.crc32(np.ascontiguousarray(images).data, zlib.crc32(canonical_json(entry)))
