"""Sizes upload requests to the connection's speed, so that a dropped connection loses only a few seconds.

Small files share a request. A larger file is sent in pieces, and the node reports how much of it has arrived. Requests
also shrink until they pass a reverse proxy's size limit.
"""

import io
import random
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import accumulate, takewhile
from typing import IO, TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.base.failures import FILE_REFUSALS, failure_of
from facechain.client.base.node_requests import (
    UPLOAD_BYTES_MIN,
    NodeRefused,
    NotANode,
)
from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile
from facechain.system.files.file_sources import HEAD_BYTES

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.statement import Statement


RESTARTS_MAX: Final = 2
"""How often a file's upload may restart because the node lost earlier pieces or found them damaged."""


async def send_in_requests[FileT](
    client: NodeApi,
    files: Sequence[FileT],
    *,
    size_of: Callable[[FileT], int],
    put: Callable[[Sequence[FileT]], Awaitable[object]],
    put_in_pieces: Callable[[FileT], Awaitable[object]] | None = None,
    on_refusal: Callable[[FileT, ClientError], object] | None = None,
) -> None:
    """Upload files in requests sized to the connection's speed, and retry after a connection failure.

    `put` sends several files in one request. `put_in_pieces` sends a file that is too large for one request.

    If `on_refusal` is given, a refused file does not stop the others. The refused request is halved
    repeatedly until that file is isolated, and `on_refusal` is then called with it.
    """
    retries, size, rest, most = client.retries(), client.upload_size, list(files), len(files)
    while rest:
        count = _fitting_count(map(size_of, rest), min(size.value, PIECE_BYTES))
        if count < len(rest):  # parallel requests of equal size would end together, and leave the line idle
            count = random.randint((count + 1) // 2, count)  # noqa: S311
        some, is_in_pieces = rest[: min(count, most) or 1], False
        size_bytes = sum(map(size_of, some))
        try:
            if put_in_pieces is not None and not count:
                is_in_pieces = True
                await put_in_pieces(some[0])
            else:
                with size.measuring(size_bytes):
                    await put(some)
            most = min(2 * most, len(files))
        except ClientError as error:
            is_divisible = not is_in_pieces and (len(some) > 1 or put_in_pieces is not None)
            if is_divisible and size.shrinks_after(error, size_bytes):
                continue
            if on_refusal is None or failure_of(error) not in FILE_REFUSALS:
                if is_in_pieces:  # they were repeated already
                    raise
                await retries.pause_or_raise(error)
                continue
            if len(some) > 1:
                most = len(some) // 2
                continue
            on_refusal(some[0], error)
        retries.reset()
        del rest[: len(some)]


def _fitting_count(sizes: Iterable[int], room_bytes: int) -> int:
    """Return how many of the first files fit into one request."""
    return sum(1 for _ in takewhile(lambda total: total <= room_bytes, accumulate(sizes)))


async def send_in_pieces(
    client: NodeApi,
    stream: IO[bytes],
    size_bytes: int,
    *,
    offset: int,
    put: Callable[[int, bytes], Awaitable[object]],
    received: Callable[[], Awaitable[int]],
    advance: Callable[[int], object] = lambda _bytes: None,
) -> None:
    """Send a file from `offset` on. `put` sends one piece, and `received` asks the node where to continue."""
    retries, size, restarts, furthest = client.retries(), client.upload_size, 0, 0
    while offset < size_bytes:
        offset = 0 if offset < HEAD_BYTES else offset
        piece = await in_thread(_read, stream, offset, min(size.value, PIECE_BYTES))
        try:
            with size.measuring(len(piece)):
                await put(offset, piece)
            offset += len(piece)
            retries.reset()
        except ClientError as error:
            is_lost = error.code in {"object-mismatch", "wrong-offset"}
            if is_lost and offset and restarts < RESTARTS_MAX:
                restarts += 1
            elif not size.shrinks_after(error, len(piece)):
                await retries.pause_or_raise(error)
            before, offset = offset, await received()
            if offset < before and not is_lost and (restarts := restarts + 1) > RESTARTS_MAX:
                raise
        advance(max(offset - furthest, 0))
        furthest = max(offset, furthest)


async def attach_in_pieces(
    client: NodeApi,
    batch: bytes,
    file: RecordedFile,
    stream: IO[bytes],
    *,
    offset: int | None = None,
    advance: Callable[[int], object] = lambda _bytes: None,
) -> None:
    """Send a file that a batch has attached. Without an `offset`, ask the node where to begin."""

    async def received() -> int:
        return (await client.missing_attachments(batch, [file])).get(file.digest, file.size_bytes) or 0

    put, start = (
        partial(client.put_attachment_piece, batch, file),
        await received() if offset is None else offset,
    )
    await send_in_pieces(
        client, stream, file.size_bytes, offset=start, put=put, received=received, advance=advance
    )


async def image_in_pieces(client: NodeApi, digest: bytes, data: bytes) -> None:
    """Upload an image file in pieces."""
    file = RecordedFile(digest=digest, size_bytes=len(data))
    put, received = partial(client.put_object_piece, file), partial(client.received_object_bytes, file)
    offset = await received()
    await send_in_pieces(client, io.BytesIO(data), len(data), offset=offset, put=put, received=received)


async def statement_in_pieces(client: NodeApi, statement: Statement) -> bool:
    """Upload a statement in pieces. The caller must then submit it with `submit_uploaded`.

    Return False if the statement is too small to split, or if the node or a proxy refuses the pieces.
    """
    data, put = statement.encode(), partial(client.put_statement_piece, statement.id)
    received = partial(put, 0, b"")
    if len(data) <= UPLOAD_BYTES_MIN:
        return False
    try:
        offset = await received()
    except NodeRefused, NotANode:
        return False
    await send_in_pieces(client, io.BytesIO(data), len(data), offset=offset, put=put, received=received)
    return True


def _read(stream: IO[bytes], offset: int, size_bytes: int) -> bytes:
    stream.seek(offset)
    return stream.read(size_bytes)
