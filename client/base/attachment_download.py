"""Downloads a batch's attached files in pieces."""

import io
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile
from facechain.media.dataset.file_list import LIST_BYTES_MAX

from .errors import CheckFailedError

if TYPE_CHECKING:
    from .low_level_client import NodeApi


async def download_pieces(
    client: NodeApi, batch: bytes, file: RecordedFile, offset: int = 0
) -> AsyncIterator[bytes]:
    """Download a file from `offset` on, and yield its pieces without verifying them.

    Data beyond the file's recorded size is discarded. Raises the same errors as `attachment_piece`.
    """
    for position in range(offset, file.size_bytes, PIECE_BYTES):
        piece = await client.attachment_piece(batch, file.digest, position)
        yield piece[: min(file.size_bytes - position, PIECE_BYTES)]


async def download_list(client: NodeApi, batch: bytes, recorded: RecordedFile) -> bytes:
    """Return a batch's file list. Raise CheckFailedError if it is too large, or if the node sends another file."""
    if recorded.size_bytes > LIST_BYTES_MAX:
        raise CheckFailedError(f"the batch's file list is larger than the limit of {LIST_BYTES_MAX:,} bytes")
    received = io.BytesIO()
    async for piece in download_pieces(client, batch, recorded):
        received.write(piece)
    if RecordedFile.of(data := received.getvalue()) != recorded:
        raise CheckFailedError(
            "the node sent a file list that does not match the registered one", advice="ask another node"
        )
    return data
