"""Worker processes that decode and hash small images. Threads would contend for the GIL.

A request lists file paths or carries file contents, and the answer has each image's hashes. A worker reports
no errors. If it rejects an image or dies, the parent process examines the image itself.
"""

import os
import struct
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import HASH_BYTES
from facechain.system.files.file_sources import FolderSource, Source
from facechain.system.workers.python_process import worker_program
from facechain.system.workers.worker_calls import SINGLE_THREADED
from facechain.system.workers.worker_pool import WorkerDiedError, WorkerPool, WorkerStartError, serve

from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts, examine_names
from .image_list_as_folder import ListedImages

PROGRAM: Final = worker_program(__name__)

FACTS: Final = struct.Struct(f">{HASH_BYTES}s{HASH_BYTES}s{HASH_BYTES}sIIQ16s")
"""The binary layout in which a worker process reports one image.

The fields are the pixel hash, the file hash, the perceptual hash, the width, the height, the file size in
bytes and the media type. A width of 0 tells the parent process to examine the image itself.
"""
REFUSED: Final = bytes(FACTS.size)

_WITH_FILES: Final = b"\0"
"""The first byte of a request that carries file contents instead of paths.

Each file is preceded by its size. No path begins with this byte.
"""
_SIZE: Final = struct.Struct(">I")
_SENT_BYTES_MAX: Final = 2**17
"""The size of the largest file that is sent to a worker. The limit keeps requests small."""


class HashingWorker:
    """Decodes and hashes groups of image files in worker processes: one for each thread that calls `examine`."""

    def __init__(self) -> None:
        self._pool = WorkerPool(PROGRAM, variables=SINGLE_THREADED)
        self._is_alive = True

    @property
    def is_alive(self) -> bool:
        """False once a worker process has died or could not be started, and after `close`."""
        return self._is_alive

    def examine(self, source: Source, names: Sequence[str]) -> list[ImageFacts | BatchRejected]:
        """Decode and hash image files in a worker process, and return the hashes or the error of each, in order.

        A file on which the worker fails is examined again in this process.
        """
        if not names:
            return []
        try:
            answer = self._pool.answer(_request(source, names))
        except OSError, WorkerDiedError, WorkerStartError:
            self._is_alive = False
            return examine_names(source, names)
        facts = map(_unpacked, names, FACTS.iter_unpack(answer), strict=True)
        return [
            found if found.width else examine_names(source, [name])[0]
            for name, found in zip(names, facts, strict=True)
        ]

    def close(self) -> None:
        """End the worker processes."""
        self._is_alive = False
        self._pool.close()


def has_metadata_facts(image: ImageFacts) -> bool:
    """Return whether an image has facts for which `FACTS` has no room, so that the parent must examine it again."""
    kinds = image.is_composite or image.has_covered_faces or image.has_replaced_faces
    return bool(image.watermark or image.model or image.stand_ins or image.disclosures or kinds)


def _packed(found: ImageFacts | BatchRejected) -> bytes:
    if isinstance(found, BatchRejected) or has_metadata_facts(found):
        return REFUSED
    return FACTS.pack(
        *(found.pixel_hash, found.file_hash, found.phash),
        *(found.width, found.height, found.size_bytes),
        found.media_type.encode(),
    )


def _unpacked(name: str, values: tuple[bytes, bytes, bytes, int, int, int, bytes]) -> ImageFacts:
    pixel_hash, file_hash, perceptual_hash, width, height, size, media_type = values
    return ImageFacts(
        name=name,
        pixel_hash=pixel_hash,
        file_hash=file_hash,
        phash=perceptual_hash,
        width=width,
        height=height,
        size_bytes=size,
        media_type=sys.intern(media_type.rstrip(b"\0").decode()),
    )


def _request(source: Source, names: Sequence[str]) -> bytes:
    """Encode a worker request for the files `names`.

    For a plain folder, the request has the files' paths, separated by NUL bytes. For any other source, it has
    the files' contents.
    """
    if isinstance(source, FolderSource):
        return b"\0".join(os.fsencode(source.describe(name)) for name in names)
    pieces = [_WITH_FILES]
    for name in names:
        data = b""  # the worker refuses this, and the parent then examines the file
        with suppress(BatchRejected):
            data = source.read(name, max_bytes=_SENT_BYTES_MAX)
        pieces += (_SIZE.pack(len(data)), data)
    return b"".join(pieces)


def _requested(request: bytes) -> list[Path | bytes]:
    if not request.startswith(_WITH_FILES):
        return [Path(os.fsdecode(path)) for path in request.split(b"\0")]
    files, end = list[Path | bytes](), len(_WITH_FILES)
    while end < len(request):
        start = end + _SIZE.size
        end = start + _SIZE.unpack_from(request, end)[0]
        files.append(request[start:end])
    return files


def _answer(request: bytes) -> bytes:
    """Examine the files of a request, and return their packed facts."""
    source = ListedImages(_requested(request))
    return b"".join(map(_packed, examine_names(source, source.names)))


def main(descriptor: int) -> None:
    """Run the worker: examine the files named on standard input, and write the results to `descriptor`."""
    serve(descriptor, lambda _: _answer)
