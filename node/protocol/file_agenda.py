"""Of which blocks the images are to be looked for, and when: the newest first, and again later what nobody had.

Owns heights and times, and knows neither peers nor files.
"""

from __future__ import annotations

from dataclasses import dataclass
from heapq import nlargest
from typing import Final

UPLOAD_SECONDS: Final = 10.0
"""Age of a block at which its images are looked for: its producer uploads them until then, and asking would slow that."""
FIRST_PAUSE_SECONDS: Final = 0.5
SECONDS_PER_FILE: Final = 1e-3
"""What a producer gets to upload an image. Also the shortest pause for each that a block lacks, since a look asks the disk for
all of them, here and at the peers."""
PAUSE_SECONDS_MAX: Final = 600.0
TRIES_MAX: Final = 20
"""Without a new file, over some two hours. Who uploads images does it before that."""
NEWS_TOGETHER_SECONDS: Final = 1.0
"""New blocks that are due so soon after others are looked at with them."""
NEWEST: Final = 16
"""Blocks that are looked at again for a new peer; the others wait for their time."""
RESTING_MAX: Final = 1_024
"""Blocks with missing images that are remembered; the lowest are forgotten."""


@dataclass(slots=True)
class _Rest:
    due: float
    tries: int
    left: int
    """Files that are missing."""


class FileAgenda:
    """Schedules the blocks whose images are fetched next. Times are monotonic seconds."""

    def __init__(self) -> None:
        """Start with nothing to do."""
        self._news: list[tuple[float, int, int]] = []
        """When new blocks are to be looked at, and their lowest and highest height; ascending in all three."""
        self._ranges: list[tuple[int, int]] = []
        """Lowest and highest height of blocks that nobody looked at yet; the newest range is the last one."""
        self._resting: dict[int, _Rest] = {}
        self._tries: dict[int, int] = {}
        """Of the blocks that are being looked for."""

    def on_news(self, lowest: int, highest: int, *, age: float, now: float) -> None:
        """Look at new blocks once the last one has its age; those before them wait no longer than they do."""
        due = now + min(max(UPLOAD_SECONDS - age, 0.0), UPLOAD_SECONDS)
        self._news = [
            (min(due, before), low, min(high, lowest - 1)) for before, low, high in self._news if low < lowest
        ]
        if self._news and due < self._news[-1][0] + NEWS_TOGETHER_SECONDS:
            due, lowest, _ = self._news.pop()
        self._news.append((due, lowest, highest))

    def take_news(self, now: float) -> bool:
        """Turn to the new blocks for which it is time; tell whether there are any."""
        ready = [item for item in self._news if item[0] <= now]
        del self._news[: len(ready)]
        for _, lowest, highest in ready:
            self.on_blocks(lowest, highest)
        return bool(ready)

    def on_blocks(self, lowest: int, highest: int) -> None:
        """Look at new blocks, or at those that took the place of others."""
        for height in [height for height in self._resting if height >= lowest]:
            del self._resting[height]
        below = [(low, min(high, lowest - 1)) for low, high in self._ranges if low < lowest]
        if below and below[-1][1] == lowest - 1:
            lowest = below.pop()[0]
        self._ranges = [*below, (lowest, highest)]

    def on_searched(self, height: int, *, got: int, left: int, now: float) -> None:
        """Note what came of a search; what is missing is looked for again, soon if there was something."""
        tries = 0 if got else self._tries.get(height, 0) + 1
        self._tries.pop(height, None)
        if not left or tries > TRIES_MAX:
            return
        pause = max(FIRST_PAUSE_SECONDS * 2**tries, SECONDS_PER_FILE * left)
        self._rest(height, pause, tries=tries, left=left, now=now)

    def leaves_time(self, height: int, *, missing: int, age: float, now: float) -> bool:
        """Tell whether a block's images may still be on their way to a node; it is then looked at again later.

        Those of several blocks come one after the other, so each block has the time of all.
        """
        coming = missing + sum(rest.left for rest in self._resting.values() if not rest.tries)
        pause = min(SECONDS_PER_FILE * coming, PAUSE_SECONDS_MAX) - age
        if age < 0 or pause <= 0:
            return False
        self._tries.pop(height, None)
        self._rest(height, pause, tries=0, left=missing, now=now)
        return True

    def _rest(self, height: int, pause: float, *, tries: int, left: int, now: float) -> None:
        due = now + min(pause, PAUSE_SECONDS_MAX)
        known = self._resting.get(height)
        if known is None or known.due > due:
            self._resting[height] = _Rest(due, tries, left)
        while len(self._resting) > RESTING_MAX:
            del self._resting[min(self._resting)]

    def on_peer(self, now: float) -> None:
        """Look again at the newest blocks at once: somebody came who may have what the others lack."""
        for height in nlargest(NEWEST, self._resting):
            self._resting[height].due = now

    def forget(self, below: int) -> None:
        """Look at no block below a height: there is no room for its images."""
        self._ranges = [(max(low, below), high) for low, high in self._ranges if high >= below]
        self._resting = {height: rest for height, rest in self._resting.items() if height >= below}

    def next_due(self, now: float) -> int | None:
        """Take out the highest block that is to be looked at again now."""
        height = max((height for height, rest in self._resting.items() if rest.due <= now), default=None)
        if height is not None:
            self._tries[height] = self._resting.pop(height).tries
        return height

    def next_range(self) -> tuple[int, int] | None:
        """Take out the newest blocks that nobody looked at yet, as lowest and highest height."""
        return self._ranges.pop() if self._ranges else None

    def put_back(self, lowest: int, highest: int) -> None:
        """Leave the rest of a range for later."""
        if lowest <= highest:
            self._ranges = sorted([*self._ranges, (lowest, highest)])

    def seconds_until_next(self, now: float) -> float | None:
        """Return how long there is nothing to do; None when there is nothing at all."""
        if self._ranges:
            return 0.0
        times = [*(rest.due for rest in self._resting.values()), *(due for due, _, _ in self._news)]
        return min((max(due - now, 0.0) for due in times), default=None)
