"""Throttles this node's clients so that their backlog is about what the chain confirms in a few seconds.

Statements relayed by peers are not throttled here; the pool's own limits bound them.

Every node sees the space that a block frees. If each filled it, the network would accept many times what it
can confirm. A node therefore measures how fast its *own* clients' statements are confirmed, and allows a few
seconds' worth plus a small constant. A node that takes more than its share slows everyone down, which lowers
all allowances, while the constant lifts the small ones. Busy nodes thus converge on equal shares.

Authors on one node share in the same way. When the allowance is used up, authors with fewer waiting
statements than the others may still submit, so one busy author cannot lock the others out.
"""

from collections import Counter, deque
from collections.abc import Container
from dataclasses import dataclass
from math import ceil
from typing import Final

BACKLOG_SECONDS: Final = 2.5
"""Sets how many statements may wait in the mempool: as many as the chain currently confirms in this many seconds.

On a network with slow blocks, two block intervals are used instead if that is longer.
"""
BACKLOG_SPACINGS: Final = 2
OWN_MIN: Final = 32
"""This node's clients may always have this many statements in the mempool, even if the chain confirms none."""
IDLE_STATEMENTS: Final = 256
"""Number of extra statements that clients may submit at once while the network is idle.

The allowance shrinks by one for each recently confirmed statement, and for each statement from another node
that waits in the mempool.
"""
IDLE_SECONDS: Final = 10.0
POOL_BACKLOG_FACTOR: Final = 4.0
"""This node accepts no statements from clients once the mempool holds this many times the normal backlog.

The normal backlog is what the chain confirms in a few seconds, but at least 256 statements. Statements
relayed by peers count towards the mempool's size too.
"""
RESERVE: Final = 0.5
"""Extra room beyond the limit on waiting statements from this node's clients, as a fraction of that limit.

Only authors with few waiting statements may use this reserve, so that a busy author cannot lock them out.
"""
RATE_BLOCKS: Final = 6
"""Number of recent blocks over which the node measures how many statements per second the chain confirms."""
RATE_SECONDS_MIN: Final = 1.0
"""Shortest period over which the rate of confirmed statements is measured.

While a node catches up, blocks arrive almost at once, which would give an absurdly high rate.
"""
RETRY_SECONDS_MAX: Final = 60


@dataclass(frozen=True, slots=True)
class _Confirmed:
    """The number of statements that one block confirmed: in total, and from this node's clients."""

    at: float
    all: int
    own: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SubmissionLimits:
    """The current limits on waiting statements, beyond which clients are asked to retry later."""

    own: int
    """Maximum number of unconfirmed statements that this node's clients may have in the mempool together."""
    all: int
    """Once the mempool has this many statements, including those from peers, this node's clients are refused."""
    retry_seconds: int
    """Estimated seconds that a refused client should wait until this node accepts statements again."""


class Allowance:
    """Computes how many more statements clients may submit. All times are seconds on one monotonic clock."""

    def __init__(self, *, spacing_ms: int) -> None:
        """`spacing_ms` is the network's target interval between blocks."""
        self._seconds = max(BACKLOG_SECONDS, BACKLOG_SPACINGS * spacing_ms / 1_000)
        self._blocks: deque[_Confirmed] = deque(maxlen=RATE_BLOCKS + 1)
        self._own: dict[bytes, bytes] = {}
        """Maps the hash of each statement that this node's clients have in the mempool to its author's key."""
        self._authors: Counter[bytes] = Counter()
        self._own_left = 0

    def on_taken(self, leaf: bytes, author: bytes) -> None:
        """Record that a client's statement entered the pool."""
        if leaf not in self._own:
            self._own[leaf] = author
            self._authors[author] += 1

    def on_left(self, leaf: bytes) -> None:
        """Record that a statement left the pool."""
        author = self._own.pop(leaf, None)
        if author is None:
            return
        self._own_left += 1
        self._authors[author] -= 1
        if not self._authors[author]:
            del self._authors[author]

    def on_block(self, statements: int, now: float) -> None:
        """Record that a new block confirmed this many statements.

        First report each one's removal from the mempool with `on_left`, so that those of this node's clients
        are counted.
        """
        self._blocks.append(_Confirmed(now, statements, self._own_left))
        self._own_left = 0

    def keep(self, leaves: Container[bytes]) -> None:
        """Stop counting the clients' statements that have left the pool. `leaves` has the hashes of those still in it."""
        for leaf in [leaf for leaf in self._own if leaf not in leaves]:
            self.on_left(leaf)

    def rates(self, now: float) -> tuple[float, float]:
        """Return the recent confirmation rate in statements per second: in total, and for this node's clients."""
        if not self._blocks:
            return 0.0, 0.0
        seconds = max(now - self._blocks[0].at, RATE_SECONDS_MIN)
        later = list(self._blocks)[1:]
        return sum(block.all for block in later) / seconds, sum(block.own for block in later) / seconds

    def limits(self, waiting: int, now: float) -> SubmissionLimits:
        """Return the current submission limits, given that `waiting` statements are in the pool."""
        every, own = self.rates(now)
        # Copy first: the writer thread may append while a request handler reads.
        blocks = list(self._blocks)
        recent = sum(block.all for block in blocks if now - block.at < IDLE_SECONDS)
        others = max(0, waiting - len(self._own))
        idle = max(0, IDLE_STATEMENTS - recent - others)
        limit = OWN_MIN + idle + int(self._seconds * own)
        excess = max(0, len(self._own) - limit)
        return SubmissionLimits(
            own=limit,
            all=int(POOL_BACKLOG_FACTOR * max(IDLE_STATEMENTS, self._seconds * every)),
            retry_seconds=min(ceil(1 + (excess / own if own else 0)), RETRY_SECONDS_MAX),
        )

    def room(self, author: bytes | None, limits: SubmissionLimits, *, coming: int = 0) -> int:
        """Return how many more statements `author` may submit; 0 or less means none.

        With `author` None, return the most that any author may submit. `coming` is the number of statements
        from clients that are about to enter the mempool. They are counted as if they were in it already.
        """
        own = len(self._own) + coming
        reserve = int(limits.own * (1 + RESERVE)) - own
        if author is not None:
            reserve = min(reserve, limits.own // max(1, len(self._authors)) - self._authors[author])
        return max(limits.own - own, reserve)
