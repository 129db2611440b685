"""Builds replies to peers that contain as many of the requested statements or image files as fit.

A reply with statements is filled up to 1.25 MiB (`CHUNK_BYTES`), which is enough for the largest possible
statement. It can be larger only if it also lists the hashes of all statements in an unusually long block.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from .codec import encode
from .length_prefixed_files import LENGTH_BYTES, join_objects
from .limits import CHUNK_BYTES, MAX_FILE_CHUNK_BYTES, MAX_INVENTORY
from .messages import BodyChunk, Files, GetFiles, Statements

_PREFIX_BYTES = 5
"""Bytes to reserve for the MessagePack length prefix of each statement in a reply, and of the list itself."""


def cut_body_chunk(
    *, block_hash: bytes, leaves: Sequence[bytes], byte_count: int, statements: Sequence[bytes], start: int
) -> BodyChunk:
    """Build one reply to a peer that is downloading a block, with as many statements as fit into a message.

    `statements` are all statements of the block, and the reply begins with `statements[start]`. `leaves` is
    empty unless the peer asked for the hashes of all the statements. Raises ValueError if `start` is past the
    last statement.
    """
    if start and start >= len(statements):
        raise ValueError(f"start: expected less than {len(statements)}, got {start}")
    empty = BodyChunk(
        block_hash=block_hash,
        leaves=tuple(leaves),
        byte_count=byte_count,
        start=start,
        statements=(),
    )
    count = _count_fitting(statements, start, CHUNK_BYTES - len(encode(empty)))
    return replace(empty, statements=tuple(statements[start : start + count]))


def cut_statements(statements: Sequence[bytes]) -> Statements:
    """Return a message with as many of the leading `statements` as fit in one frame."""
    budget = CHUNK_BYTES - len(encode(Statements(statements=())))
    return Statements(
        statements=tuple(statements[: min(_count_fitting(statements, 0, budget), MAX_INVENTORY)])
    )


def _count_fitting(items: Sequence[bytes], start: int, budget_bytes: int) -> int:
    """Return how many of `items`, from position `start` on, fit into `budget_bytes` as a MessagePack array.

    The count is cautious: it assumes that every item needs the longest length prefix.
    """
    left = budget_bytes - _PREFIX_BYTES
    count = 0
    for position in range(start, len(items)):
        left -= _PREFIX_BYTES + len(items[position])
        if left < 0:
            break
        count += 1
    return count


def cut_files(asked: GetFiles, read: Callable[[bytes], bytes | None]) -> Files:
    """Build the reply to a peer's request for image files (`asked`), with as much of them as fits in one message.

    `read` returns a file's contents by hash, or None if this node does not have it.
    """
    contents: list[bytes] = []
    names: list[bytes] = []
    free_bytes = MAX_FILE_CHUNK_BYTES
    for position, name in enumerate(asked.files):
        data = read(name)
        start = 0 if position else asked.start
        if data is None or start >= len(data):
            continue
        free_bytes -= LENGTH_BYTES + len(data)
        if not contents and (start or free_bytes < 0):
            part = data[start : start + MAX_FILE_CHUNK_BYTES]
            return Files(files=(name,), size=len(data), data=part)
        if free_bytes < 0:
            break
        names.append(name)
        contents.append(data)
    return Files(files=tuple(names), size=0, data=join_objects(contents))
