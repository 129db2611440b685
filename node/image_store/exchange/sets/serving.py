"""Answers peers' requests for the files of published sets, by the same rule as the HTTP API.

A peer that the operator has named in the settings is served at full speed. Other peers have a rate limit per
address, which counts both the bytes sent and the processor time of their requests.
"""

import asyncio
import hashlib
import logging
import os
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.base.sized_cache import SizedCache
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.due.attachment_status import AttachingBatch
from facechain.node.image_store.due.contents import SetContents
from facechain.node.image_store.due.file_rule import FileRule
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable
from facechain.node.settings.config import IMAGE_MIB_MAX
from facechain.node.store.errors import StoreError
from facechain.node.sync.actions import PeerId
from facechain.node.wire.limits import FILE_BURST_BYTES, FILE_BYTES_PER_SECOND, MAX_FILE_CHUNK_BYTES
from facechain.node.wire.messages import IMAGES, SIZE_BYTES, GetSetFiles, SetFiles

NOT_NOW: Final = SetFiles(sizes=(), data=b"")
BYTES_PER_PROCESSOR_SECOND: Final = 10 * FILE_BYTES_PER_SECOND
"""How many bytes of a third party's rate limit one second of processor time uses up.

This keeps requests for missing files to at most a tenth of a core.
"""
ADDRESSES_MAX: Final = 4_096
"""Most addresses whose use of the rate limit is remembered, so that connecting again does not reset it."""
HASHED_FILES_MAX: Final = 64
"""Maximum number of large files per peer that are hashed while they are being sent."""
DECISIONS_MAX: Final = 256

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Reader:
    """A connected peer."""

    address: str
    is_named: Callable[[], bool]
    hashes: dict[Path, tuple[int, hashlib._Hash]] = field(default_factory=dict)
    """The next offset and the running hash of each large file that the peer reads from its start."""


class SetServer:
    """Serves images of any size, and the files that batches have attached."""

    def __init__(self, contents: SetContents | None) -> None:
        """`contents` is None if the node stores no files."""
        self._contents = contents
        self._readers: dict[PeerId, _Reader] = {}
        self._allowances: dict[str, TokenBucket] = {}
        self._turns = {True: asyncio.Lock(), False: asyncio.Lock()}
        """One lock for named peers and one for third parties, so that each group reads in one thread.

        Third parties therefore cannot delay the named peers.
        """
        self._files = None if contents is None else {key: _FileReader(contents) for key in self._turns}

    def on_connected(self, peer: PeerId, *, address: str, is_named: Callable[[], bool]) -> None:
        self._readers[peer] = _Reader(address=address, is_named=is_named)

    def on_disconnected(self, peer: PeerId) -> None:
        self._readers.pop(peer, None)

    async def answer(self, peer: PeerId, request: GetSetFiles) -> SetFiles:
        """Return as much of the requested files as fits into one message."""
        reader = self._readers.get(peer)
        if self._files is None or reader is None:
            return SetFiles(sizes=(bytes(SIZE_BYTES),) * len(request.files), data=b"")
        is_named = reader.is_named()
        allowance = None if is_named else self._allowance(reader.address)
        async with self._turns[is_named]:
            if allowance is not None and not allowance.has_left(time.monotonic()):
                return NOT_NOW
            work = partial(self._files[is_named].reply, reader, request)
            reply, seconds = await asyncio.to_thread(_timed, work)
            if allowance is not None:
                allowance.spend(max(len(reply.data), int(seconds * BYTES_PER_PROCESSOR_SECOND)))
        return reply

    def _allowance(self, address: str) -> TokenBucket:
        found = self._allowances.get(address) or TokenBucket(
            FILE_BURST_BYTES, FILE_BYTES_PER_SECOND, time.monotonic()
        )
        put_bounded(self._allowances, address, found, ADDRESSES_MAX, refresh=True)
        return found


def _timed(work: Callable[[], SetFiles]) -> tuple[SetFiles, float]:
    began = time.thread_time()
    try:
        reply = work()
    except (OSError, StoreError, ConsensusError) as error:
        _log.warning("the files of a data set cannot be served: %s", error)
        reply = NOT_NOW
    return reply, time.thread_time() - began


class _FileReader:
    """Builds replies from the disk. Calls block, and must come from one thread at a time."""

    def __init__(self, contents: SetContents) -> None:
        self._contents, self._folders = contents, contents.folders
        self._batches: dict[tuple[bytes, bytes], AttachingBatch | None] = {}
        self._gone: dict[tuple[bytes, bytes, AttachmentKind], FileState | None] = {}
        """A cache for `FileRule.gone`. Its keys include the tip, as do those of `_batches`.

        Both caches exist because a large file takes thousands of requests, and these values are slow to read.
        """
        self._images = SizedCache[bytes, bytes](IMAGE_MIB_MAX << 20)
        """Large images from the bucket or the cache, which can only be read whole."""

    def reply(self, reader: _Reader, request: GetSetFiles) -> SetFiles:
        served = self._served(request)
        sizes, parts, free_bytes = list[int](), list[bytes](), MAX_FILE_CHUNK_BYTES
        for digest in request.files:
            size, data = 0, b""
            if digest in served:
                if sizes and self._local_size(request.batch, digest) > free_bytes:
                    break
                size, data = self._read(reader, request.batch, digest, 0 if sizes else request.start)
            if sizes and size > free_bytes:
                break
            sizes.append(size)
            parts.append(data)
            free_bytes -= len(data)
        return SetFiles(sizes=tuple(size.to_bytes(SIZE_BYTES, "big") for size in sizes), data=b"".join(parts))

    def _served(self, request: GetSetFiles) -> set[bytes]:
        """Return the hashes of the requested files that this node stores and may send to the peer."""
        if request.batch == IMAGES:
            return {request.files[number] for number in self._folders.held(request.files)}
        here = [
            digest for digest in request.files if self._folders.uploaded.attached.has(request.batch, digest)
        ]
        if not here:
            return set()
        with self._contents.rule() as rule:
            return set(self._allowed(replace(rule, gone=self._gone), request.batch, here))

    def _allowed(self, rule: FileRule, batch_id: bytes, digests: Sequence[bytes]) -> list[bytes]:
        key = rule.chain.tip_hash(), batch_id
        if key not in self._batches:
            if len(self._batches) >= DECISIONS_MAX:
                self._batches.clear()
                self._gone.clear()
            self._batches[key] = rule.batch(batch_id)
        if (batch := self._batches[key]) is None:
            return []
        return [item for item in digests if rule.serves(item, batch)]

    def _path(self, batch: bytes, digest: bytes) -> Path:
        uploads = self._folders.uploaded
        return Path(uploads.path(digest)) if batch == IMAGES else uploads.attached.path(batch, digest)

    def _local_size(self, batch: bytes, digest: bytes) -> int:
        uploads = self._folders.uploaded
        return (uploads.size_of(digest) or 0) if batch == IMAGES else uploads.attached.size_of(batch, digest)

    def _read(self, reader: _Reader, batch: bytes, digest: bytes, start: int) -> tuple[int, bytes]:
        """Return a file's size and its piece at `start`. The size is 0 if the file is missing or damaged."""
        uploads = self._folders.uploaded
        if self._local_size(batch, digest) > MAX_FILE_CHUNK_BYTES and self._path(batch, digest).exists():
            size, piece = _read_piece(reader, self._path(batch, digest), start)
            if not size and batch == IMAGES:
                uploads.check(digest)
            elif not size:
                uploads.attached.check(batch, digest)
            return size, piece
        data = (self._image(digest) if batch == IMAGES else uploads.attached.get(batch, digest)) or b""
        return len(data), data[start : start + MAX_FILE_CHUNK_BYTES]

    def _image(self, digest: bytes) -> bytes | None:
        data = self._images.get(digest)
        with suppress(ObjectUnreadable):
            data = data or self._folders.uploaded.get(digest)
        data = data or self._folders.fetched.get(digest)
        if data is not None and len(data) > MAX_FILE_CHUNK_BYTES:
            self._images.put(digest, data, len(data))
        return data


def _read_piece(reader: _Reader, path: Path, start: int) -> tuple[int, bytes]:
    """Return a file's size and its piece at `start`. The size is 0 if the file turns out to be damaged.

    A peer bans a node that sends it a complete file with a wrong hash. The pieces are therefore hashed as
    they are sent, and the last piece is sent only if the hash matches the file's name.
    """
    with path.open("rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        file.seek(start)
        piece = file.read(MAX_FILE_CHUNK_BYTES)
    offset, state = reader.hashes.get(path, (0, hashlib.sha256())) if start else (0, hashlib.sha256())
    if offset == start:
        state.update(piece)
        put_bounded(reader.hashes, path, (start + len(piece), state), HASHED_FILES_MAX, refresh=True)
        if start + len(piece) == size and state.hexdigest() != path.name:
            return 0, b""
    return size, piece
