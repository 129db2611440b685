"""Saves each micro-batch of candidates as it arrives, so that a stopped run need not generate it again.

The pixels go into a spool, and a line of JSON for each micro-batch into a log. A later run passes the saved
micro-batches through the same selection as new ones, and so gives the batch of an unbroken run. Nothing is synced
to disk. Instead each line has a checksum, and the run goes on from the first micro-batch that fails it.
"""

import json
import zlib
from collections.abc import Iterator
from typing import IO

import numpy as np

from facechain.gan.base.json_files import canonical_json
from facechain.gan.real_faces.datasets import Pixels

from .engine import Candidates, Engine
from .image_spool import ImageSpool


class CandidateLog:
    """Yields consecutive micro-batches, and collects all their images in `spool`.

    `log` is the open file that lists what the spool's file holds. With None, nothing is saved for a later run.
    """

    def __init__(self, spool: ImageSpool, log: IO[bytes] | None) -> None:
        self._spool = spool
        self._log = log

    def candidates(self, engine: Engine, blocks: range) -> Iterator[Candidates]:
        """Yield the micro-batches `blocks`: first those that are saved, and then the others from `engine`."""
        while blocks and (saved := self._read_next(blocks[0])) is not None:
            yield saved
            blocks = blocks[1:]
        for rendered in engine.candidates(blocks) if blocks else ():
            self._save(rendered)
            yield rendered

    def _read_next(self, block: int) -> Candidates | None:
        if self._log is None:
            return None
        start, line = self._log.tell(), self._log.readline()
        try:
            entry = json.loads(line)
            images = self._spool.read_ahead(tuple(entry["shape"]))
            is_intact = entry.pop("crc32") == _checksum(entry, images) and entry["block"] == block
        except KeyError, TypeError, ValueError:
            is_intact = False
        if not (is_intact and line.endswith(b"\n")):
            self._log.truncate(self._log.seek(start))
            return None
        self._spool.adopt(images)
        accepted = np.ones(len(images), dtype=np.bool_)
        accepted[entry["rejected"]] = False
        return Candidates(block=block, images=images, accepted=accepted, computed_by=entry["computed_by"])

    def _save(self, rendered: Candidates) -> None:
        images, rejected = rendered.images, np.flatnonzero(~rendered.accepted)
        if len(rejected):  # they may be copies of real faces, and must not stay on the disk
            images = images.copy()
            images[rejected] = 0
        self._spool.append(images)
        if self._log is not None:
            entry = {
                "block": rendered.block,
                "shape": images.shape,
                "rejected": rejected.tolist(),
                "computed_by": dict(rendered.computed_by),
            }
            self._log.write(canonical_json(entry | {"crc32": _checksum(entry, images)}))
            self._log.flush()


def _checksum(entry: object, images: Pixels) -> int:
    return zlib.crc32(np.ascontiguousarray(images).data, zlib.crc32(canonical_json(entry)))
