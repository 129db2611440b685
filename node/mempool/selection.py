"""Selects the mempool statements for the next block, taking turns between authors.

Each statement is applied to the state left by those selected before it, so the list as a whole is valid.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.statement import Statement

from .author_queue import AuthorQueue, PoolEntry
from .pending_state import PendingChanges, TipState


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockCapacity:
    """The size limits of a block."""

    max_bytes: int
    max_statements: int
    max_author_bytes: int


class _AuthorCursor:
    """A cursor over one author's statements that have not been selected yet."""

    def __init__(self, queue: AuthorQueue, quota_bytes: int) -> None:
        self._rest: Iterator[PoolEntry] = iter(queue.entries)
        self.head = next(self._rest, None)
        self.quota_bytes = quota_bytes

    def advance(self, size: int) -> None:
        """Move on to the author's next statement, and deduct `size` bytes from the author's quota."""
        self.quota_bytes -= size
        self.head = next(self._rest, None)


def select_statements(
    queues: Iterable[AuthorQueue], pending: PendingChanges, tip: TipState, room: BlockCapacity
) -> tuple[Statement, ...]:
    """Choose the mempool statements for the next block, taking one from each author in turn.

    The author who has waited longest goes first. A statement that is not valid yet is retried after the
    others, because it may reference one that is selected later. An author whose next statement does not fit
    into the block gets no more turns.
    """
    chosen: list[Statement] = []
    left_bytes = room.max_bytes
    ordered = sorted(queues, key=lambda queue: queue.entries[0].arrival)
    cursors = [_AuthorCursor(queue, room.max_author_bytes) for queue in ordered]
    while cursors:
        refused: list[_AuthorCursor] = []
        before = len(chosen)
        while cursors:
            following = []
            for cursor in cursors:
                entry = cursor.head
                if entry is None or entry.size_bytes > min(left_bytes, cursor.quota_bytes):
                    continue
                if len(chosen) == room.max_statements:
                    return tuple(chosen)
                if not _fits(pending, tip, entry):
                    refused.append(cursor)
                    continue
                chosen.append(entry.statement)
                left_bytes -= entry.size_bytes
                cursor.advance(entry.size_bytes)
                following.append(cursor)
            cursors = following
        cursors = refused if len(chosen) > before else []
    return tuple(chosen)


def _fits(pending: PendingChanges, tip: TipState, entry: PoolEntry) -> bool:
    try:
        pending.apply(tip, entry.checked)
    except RuleViolation:
        return False
    return True
