"""Worker processes that decode and hash small images, for which threads would contend for the GIL.

A worker reads file paths from its standard input and writes back each image's hashes. It reports no errors:
the parent examines an image again if the worker rejects it or dies. A worker exits when its standard input
closes, so it never outlives its parent.
"""

from __future__ import annotations

import os
import struct
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Final, cast

from ....consensus.base.hashing import HASH_BYTES
from ....media.files.file_sources import Source
from ....media.workers.python_process import can_start as can_start  # noqa: PLC0414 - released under this path
from ....media.workers.python_process import start_worker, stop_worker, worker_program
from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts, examine_names
from .image_list_as_folder import ListedImages

PROGRAM: Final = worker_program(__name__)

LENGTH: Final = struct.Struct(">I")
"""The length prefix of a request, whose body is file paths separated by NUL bytes."""
FACTS: Final = struct.Struct(f">{HASH_BYTES}s{HASH_BYTES}s{HASH_BYTES}sIIQ16s")
"""The binary layout in which a worker process reports one image.

The fields are the pixel hash, the file hash, the perceptual hash, the width, the height, the file size in
bytes and the media type. A width of 0 tells the parent process to examine the image itself.
"""
REFUSED: Final = bytes(FACTS.size)


class HashingWorker:
    """A worker process that decodes and hashes one group of image files at a time."""

    def __init__(self) -> None:
        """Start the worker process. Raise OSError if that fails."""
        self.process = start_worker(PROGRAM)
        self._requests = cast("IO[bytes]", self.process.stdin)
        self._answers = cast("IO[bytes]", self.process.stdout)

    @property
    def is_alive(self) -> bool:
        return self.process.poll() is None

    def examine(self, source: Source, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
        """Decode and hash image files in the worker process, and return the hashes or the error of each, in order.

        A file on which the worker fails is examined again in this process.
        """
        answer = self._ask(b"\0".join(os.fsencode(source.describe(name)) for name in names))
        if len(answer) != FACTS.size * len(names):
            return examine_names(source, names)
        facts = map(_unpacked, names, FACTS.iter_unpack(answer))
        return [
            found if found.width else examine_names(source, [name])[0]
            for name, found in zip(names, facts, strict=True)
        ]

    def _ask(self, paths: bytes) -> bytes:
        """Send NUL-separated file paths to the worker process, and return the bytes of its response.

        If the worker has died, the response is incomplete or empty.
        """
        try:
            self._requests.write(LENGTH.pack(len(paths)) + paths)
            self._requests.flush()
        except OSError:
            return b""
        return self._answers.read(FACTS.size * (paths.count(b"\0") + 1))

    def close(self) -> None:
        """Kill the worker process and wait for it."""
        stop_worker(self.process)


def has_metadata_facts(image: ImageFacts) -> bool:
    """Return whether an image has facts for which `FACTS` has no room, so that the parent must examine it again."""
    kinds = image.is_composite or image.has_covered_faces
    return bool(image.watermark or image.model or image.stand_ins or image.disclosures or kinds)


def _packed(found: ImageFacts | BatchRejected) -> bytes:
    if isinstance(found, BatchRejected) or has_metadata_facts(found):
        return REFUSED
    return FACTS.pack(
        *(found.pixel_hash, found.file_hash, found.look),
        *(found.width, found.height, found.size_bytes),
        found.media_type.encode(),
    )


def _unpacked(name: str, values: tuple[bytes, bytes, bytes, int, int, int, bytes]) -> ImageFacts:
    pixels, file, look, width, height, size, media_type = values
    return ImageFacts(
        name=name,
        pixel_hash=pixels,
        file_hash=file,
        look=look,
        width=width,
        height=height,
        size_bytes=size,
        media_type=media_type.rstrip(b"\0").decode(),
    )


def main(descriptor: int) -> None:
    """Run the worker: examine the files named on standard input, and write the results to `descriptor`."""
    requests = sys.stdin.buffer
    with open(descriptor, "wb") as answers:
        while length := requests.read(LENGTH.size):
            paths = requests.read(*LENGTH.unpack(length)).split(b"\0")
            source = ListedImages([Path(os.fsdecode(path)) for path in paths])
            answers.write(b"".join(map(_packed, examine_names(source, source.names))))
            answers.flush()
