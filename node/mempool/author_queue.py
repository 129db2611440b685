"""Keeps one author's statements in the mempool in sequence order, and tracks their size. It validates nothing."""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from facechain.consensus.state_transition import CheckedStatement
from facechain.consensus.statement import Statement

from .pending_state import Key


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class PoolEntry:
    """A statement that waits in the mempool, with the data that the mempool tracks for it."""

    checked: CheckedStatement
    size_bytes: int
    arrival: int
    """A serial number that tells the order in which statements entered the mempool."""
    keys: tuple[Key, ...]
    """The keys in the ledger's state that this statement would change once it is mined.

    The mempool tracks those changes in advance, and needs the keys to undo them when the statement leaves.
    """

    @property
    def statement(self) -> Statement:
        return self.checked.statement


class AuthorQueue:
    """One author's mempool entries, with consecutive sequence numbers."""

    def __init__(self) -> None:
        self.entries: deque[PoolEntry] = deque()
        self.size_bytes = 0
        self.protected = 0
        """This author's statements with a lower sequence number than this are never evicted from a full mempool."""

    def __len__(self) -> int:
        return len(self.entries)

    @property
    def following(self) -> int:
        """The sequence number that the author's next statement must have. The queue must not be empty."""
        return self.entries[-1].statement.sequence + 1

    def append(self, entry: PoolEntry) -> None:
        """Add a statement at the end of the queue. It must have the author's next sequence number."""
        self.entries.append(entry)
        self.size_bytes += entry.size_bytes

    def pop_first(self) -> PoolEntry:
        """Remove and return the entry with the lowest sequence number."""
        entry = self.entries.popleft()
        self.size_bytes -= entry.size_bytes
        return entry

    def pop_last(self) -> PoolEntry:
        """Remove and return the entry with the highest sequence number."""
        entry = self.entries.pop()
        self.size_bytes -= entry.size_bytes
        return entry

    def evictable(self) -> Iterator[PoolEntry]:
        """Yield the entries that a full mempool may evict, highest sequence number first.

        Entries that the node has promised a client to keep are excluded.
        """
        for entry in reversed(self.entries):
            if entry.statement.sequence < self.protected:
                return
            yield entry

    def up_to(self, sequence: int) -> tuple[PoolEntry, ...]:
        """Return the author's entries whose sequence number is at most `sequence`."""
        if not self.entries:
            return ()
        count = sequence + 1 - self.entries[0].statement.sequence
        return tuple(islice(self.entries, max(0, count)))
