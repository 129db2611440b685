"""Fills reply messages with as many statements or image files as fit into one frame.

Frames of statements are filled up to `CHUNK_BYTES`, which always leaves space for one statement of the
largest size. Only the statement hashes of an unusually long body can make a frame larger.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from .codec import encode
from .length_prefixed_files import LENGTH_BYTES, join_objects
from .limits import CHUNK_BYTES, MAX_FILE_CHUNK_BYTES, MAX_INVENTORY
from .messages import BodyChunk, Files, GetFiles, Statements

_PREFIX_BYTES = 5
"""Largest MessagePack length prefix of one item, and of the array around the items."""


def cut_body_chunk(
    *, block_hash: bytes, leaves: Sequence[bytes], byte_count: int, statements: Sequence[bytes], start: int
) -> BodyChunk:
    """Return the largest chunk of a block's body that starts at statement index `start` and fits in a frame.

    `statements` is the whole body. `leaves` has the hashes of all statements if `GetBody.with_leaves` asked
    for them, and is otherwise empty. Raises ValueError if `start` is past the last statement.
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
    return BodyChunk(
        block_hash=block_hash,
        leaves=empty.leaves,
        byte_count=byte_count,
        start=start,
        statements=tuple(statements[start : start + count]),
    )


def cut_statements(statements: Sequence[bytes]) -> Statements:
    """Return a message with as many of the leading `statements` as fit in one frame."""
    budget = CHUNK_BYTES - len(encode(Statements(statements=())))
    return Statements(
        statements=tuple(statements[: min(_count_fitting(statements, 0, budget), MAX_INVENTORY)])
    )


def _count_fitting(items: Sequence[bytes], start: int, budget_bytes: int) -> int:
    """Return how many items from index `start` fit in `budget_bytes`, assuming the longest length prefixes."""
    left = budget_bytes - _PREFIX_BYTES
    count = 0
    for position in range(start, len(items)):
        left -= _PREFIX_BYTES + len(items[position])
        if left < 0:
            break
        count += 1
    return count


def cut_files(asked: GetFiles, read: Callable[[bytes], bytes | None]) -> Files:
    """Build the reply to the peer's request `asked` for image files.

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
