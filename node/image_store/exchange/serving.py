"""Answers peers' requests for image files, one request at a time.

Each peer has a byte rate limit. A peer that exceeds it gets an empty answer, so that it asks others and
returns later.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.node.base.sized_cache import SizedCache
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.due.block_images import block_files, private_files
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.keys.image_encryption import MAGIC, is_encrypted_image
from facechain.node.store.errors import StoreError
from facechain.node.sync.actions import PeerId
from facechain.node.sync.image_fetch import set_bits
from facechain.node.wire.limits import (
    FILE_BURST_BYTES,
    FILE_BYTES_PER_SECOND,
    MAX_FILE_BYTES,
    MAX_FILE_CHUNK_BYTES,
    MAX_FILES_LISTED,
)
from facechain.node.wire.messages import Files, GetFiles, GetHeldFiles, HeldFiles
from facechain.node.wire.reply_packing import cut_files

type _Listed = tuple[tuple[bytes, ...], frozenset[bytes]]
"""The hashes of the image files that one block registers, and the subset of them that is private."""
_NONE: Final[_Listed] = ((), frozenset())

NO_FILES: Final = Files(files=(), size=0, data=b"")

LISTED_MAX: Final = 65_536
"""Maximum total number of file hashes in the cache that remembers which files each block registers.

The most recently used block stays cached even if it alone has more.
"""

_log = logging.getLogger(__name__)


class ImageServer:
    """Answers peers' requests for images, within a rate limit for each peer."""

    def __init__(self, folders: ImageFolders | None, block: Callable[[bytes], Block | None]) -> None:
        """Serve the images in `folders`, which is None if the node stores no images.

        `block` is a thread-safe function that loads a block by its hash.
        """
        self._folders = folders
        self._block = block
        self._lists = SizedCache[bytes, _Listed](LISTED_MAX)
        self._allowances: dict[PeerId, TokenBucket] = {}
        self._reading = asyncio.Lock()
        self._last = (b"", b"")

    def on_disconnected(self, peer: PeerId) -> None:
        """Discard a peer's rate limit state."""
        self._allowances.pop(peer, None)

    async def held_files(self, message: GetHeldFiles) -> HeldFiles:
        """Answer a peer's question about which images of a block this node can serve."""
        held = await self._read(partial(self._held, message), b"")
        return HeldFiles(block_hash=message.block_hash, start=message.start, held=held)

    async def _read[T](self, read: Callable[[], T], otherwise: T) -> T:
        """Run a disk read in a thread, one at a time. If it fails, log the error and return `otherwise`."""
        try:
            async with self._reading:
                return await asyncio.to_thread(read)
        except (OSError, StoreError, ConsensusError) as error:
            _log.warning("images cannot be served: %s", error)
            return otherwise

    def _held(self, message: GetHeldFiles) -> bytes:
        if self._folders is None:
            return b""
        files, private = self._files_of(message.block_hash)
        listed = files[message.start : message.start + MAX_FILES_LISTED]
        held = self._folders.held(listed)
        held = [item for item in held if self._fits(listed[item])]
        return set_bits(
            [item for item in held if listed[item] not in private or self._is_encrypted(listed[item])]
        )

    def _fits(self, digest: bytes) -> bool:
        """Return whether a file is within the wire protocol's size limit. Peers ban the sender of a larger one."""
        return self._folders is not None and (self._folders.uploaded.size_of(digest) or 0) <= MAX_FILE_BYTES

    def _file(self, folders: ImageFolders, digest: bytes) -> bytes | None:
        """Read an image file that a peer asked for. Return None if it is missing or too large to send.

        The last large file is cached, because a peer requests each of its chunks separately.
        """
        if digest == self._last[0] and folders.held((digest,)):
            return self._last[1]
        data = folders.get(digest) if self._fits(digest) else None
        if data is not None and len(data) > MAX_FILE_CHUNK_BYTES:
            self._last = digest, data
        return data if data is None or len(data) <= MAX_FILE_BYTES else None

    def _is_encrypted(self, digest: bytes) -> bool:
        return self._folders is not None and is_encrypted_image(
            self._folders.get(digest, size=len(MAGIC)) or b""
        )

    def _files_of(self, block_hash: bytes) -> _Listed:
        found = self._lists.get(block_hash)
        if found is None:
            block = self._block(block_hash)
            found = _NONE if block is None else (block_files(block.body), private_files(block.body))
            if found[0]:
                self._lists.put(block_hash, found, min(len(found[0]), LISTED_MAX))
        return found

    async def files(self, peer: PeerId, message: GetFiles) -> Files:
        """Answer a request for files with as many as fit into one message, or none if the peer is over its limit."""
        now = time.monotonic()
        allowance = self._allowances.get(peer)
        if allowance is None:
            allowance = TokenBucket(FILE_BURST_BYTES, FILE_BYTES_PER_SECOND, now)
            self._allowances[peer] = allowance
        if self._folders is None or not allowance.has_left(now):
            return NO_FILES
        answer = await self._read(partial(cut_files, message, partial(self._file, self._folders)), NO_FILES)
        allowance.spend(len(answer.data))
        return answer
