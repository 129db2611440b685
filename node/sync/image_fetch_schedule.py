"""Schedules, by block height, the searches for image files that this node lacks.

The newest blocks come first, and files that no peer had are retried with exponential backoff. `image_fetch`
does the fetching.
"""

from dataclasses import dataclass
from heapq import nlargest
from typing import Final

UPLOAD_SECONDS: Final = 10.0
"""Seconds that the node waits after a block was made before it fetches the block's images from peers.

Fetching earlier would slow down the producer, which is still uploading them.
"""
FIRST_PAUSE_SECONDS: Final = 0.5
SECONDS_PER_FILE: Final = 1e-3
"""Seconds that a block's producer is assumed to need to upload one image.

The value has a second use: before it retries a block, the node waits at least this long per missing file.
That limits the load, since each retry makes this node and its peers look on disk for every missing file.
"""
PAUSE_SECONDS_MAX: Final = 600.0
TRIES_MAX: Final = 20
"""The node stops retrying a block's images after this many attempts in a row have yielded no file.

Together the attempts span about two hours, which is enough for any upload. After that, only
`on_lacking` plans further attempts.
"""
MERGE_WINDOW_SECONDS: Final = 1.0
"""If the images of two new blocks are due to be fetched within this many seconds, they are fetched together."""
RETRIED_FOR_NEW_PEER: Final = 16
"""Number of recent blocks whose missing images are searched for again as soon as a new peer connects."""
PENDING_RETRIES_MAX: Final = 1_024
"""Maximum number of blocks waiting for another image search. Beyond this, the oldest blocks are forgotten."""


@dataclass(slots=True)
class _Retry:
    due: float
    tries: int
    left: int
    """Number of the block's image files that are still missing."""


class ImageFetchSchedule:
    """Decides when to fetch each block's missing images from peers. Times are seconds on the monotonic clock."""

    def __init__(self) -> None:
        self._new_blocks: list[tuple[float, int, int]] = []
        """Ranges of new blocks whose images will be fetched after a short wait, in ascending order.

        Each entry is (monotonic time at which the wait ends, lowest height, highest height).
        """
        self._ranges: list[tuple[int, int]] = []
        """Ranges of blocks whose images can now be fetched for the first time, as (lowest height, highest height).

        The range with the newest blocks comes last.
        """
        self._retries: dict[int, _Retry] = {}
        self._tries: dict[int, int] = {}
        """For each block whose images are being fetched again, the number of earlier attempts that yielded no file.

        The key is the block's height.
        """

    def on_news(self, lowest: int, highest: int, *, age: float, now: float) -> None:
        """Plan to fetch the images of the new blocks at heights `lowest` to `highest`, after a short wait.

        The wait gives the producer time to upload the images. It ends when the highest block is
        `UPLOAD_SECONDS` old; `age` is that block's present age in seconds. Any earlier blocks that are still
        waiting become due no later than these.
        """
        due = now + min(max(UPLOAD_SECONDS - age, 0.0), UPLOAD_SECONDS)
        self._new_blocks = [
            (min(due, before), low, min(high, lowest - 1))
            for before, low, high in self._new_blocks
            if low < lowest
        ]
        if self._new_blocks and due < self._new_blocks[-1][0] + MERGE_WINDOW_SECONDS:
            due, lowest, _ = self._new_blocks.pop()
        self._new_blocks.append((due, lowest, highest))

    def take_news(self, now: float) -> bool:
        """Queue the new blocks whose images are now due to be fetched, and return whether there were any."""
        ready = [item for item in self._new_blocks if item[0] <= now]
        del self._new_blocks[: len(ready)]
        for _, lowest, highest in ready:
            self.on_blocks(lowest, highest)
        return bool(ready)

    def on_blocks(self, lowest: int, highest: int) -> None:
        """Queue the blocks at heights `lowest` to `highest` to have their missing images fetched.

        This replaces any blocks and retries that are already queued at height `lowest` or above.
        """
        for height in [height for height in self._retries if height >= lowest]:
            del self._retries[height]
        below = [(low, min(high, lowest - 1)) for low, high in self._ranges if low < lowest]
        if below and below[-1][1] == lowest - 1:
            lowest = below.pop()[0]
        self._ranges = [*below, (lowest, highest)]

    def on_searched(self, height: int, *, got: int, left: int, now: float) -> None:
        """Record that a search for a block's images fetched `got` files and that `left` are still missing.

        If any are missing, a retry is scheduled. Its delay doubles with each search that fetches nothing.
        """
        tries = 0 if got else self._tries.get(height, 0) + 1
        self._tries.pop(height, None)
        if not left or tries > TRIES_MAX:
            return
        pause = max(FIRST_PAUSE_SECONDS * 2**tries, SECONDS_PER_FILE * left)
        self._schedule_retry(height, pause, tries=tries, left=left, now=now)

    def on_lacking(self, height: int, *, left: int, now: float) -> None:
        """Plan one more search for a block that still lacks `left` files, or has lost them, unless one is planned."""
        if height not in self._retries:
            self._schedule_retry(height, PAUSE_SECONDS_MAX, tries=TRIES_MAX, left=left, now=now)

    def leaves_time(self, height: int, *, missing: int, age: float, now: float) -> bool:
        """Postpone fetching a block's images if its producer may still be uploading them.

        Returns whether the fetch was postponed. `missing` is the number of files that this node lacks, and
        `age` is the block's age in seconds. Producers upload one block after another, so the wait also allows
        for the files of other waiting blocks.
        """
        coming = missing + sum(rest.left for rest in self._retries.values() if not rest.tries)
        pause = min(SECONDS_PER_FILE * coming, PAUSE_SECONDS_MAX) - age
        if age < 0 or pause <= 0:
            return False
        self._tries.pop(height, None)
        self._schedule_retry(height, pause, tries=0, left=missing, now=now)
        return True

    def _schedule_retry(self, height: int, pause: float, *, tries: int, left: int, now: float) -> None:
        due = now + min(pause, PAUSE_SECONDS_MAX)
        known = self._retries.get(height)
        if known is None or known.due > due:
            self._retries[height] = _Retry(due, tries, left)
        while len(self._retries) > PENDING_RETRIES_MAX:
            del self._retries[min(self._retries)]

    def on_peer(self, now: float) -> None:
        """Ask again at once for the missing images of the newest blocks, because a new peer may have them."""
        for height in nlargest(RETRIED_FOR_NEW_PEER, self._retries):
            self._retries[height].due = now

    def forget(self, below: int) -> None:
        """Stop fetching the images of the blocks below the height `below`, because there is no disk space for them."""
        self._ranges = [(max(low, below), high) for low, high in self._ranges if high >= below]
        self._retries = {height: rest for height, rest in self._retries.items() if height >= below}

    def next_due(self, now: float) -> int | None:
        """Return the height of the newest block whose images should be asked for again now, or None.

        The block is removed from the list of retries.
        """
        height = max((height for height, rest in self._retries.items() if rest.due <= now), default=None)
        if height is not None:
            self._tries[height] = self._retries.pop(height).tries
        return height

    def next_range(self) -> tuple[int, int] | None:
        """Return the next range of blocks whose images should be fetched, as (lowest height, highest height).

        The newest range comes first, and is removed from the queue. Returns None if the queue is empty.
        """
        return self._ranges.pop() if self._ranges else None

    def put_back(self, lowest: int, highest: int) -> None:
        """Queue again the block heights `lowest` to `highest`, whose images have not been searched for yet."""
        if lowest <= highest:
            self._ranges = sorted([*self._ranges, (lowest, highest)])

    def seconds_until_next(self, now: float) -> float | None:
        """Return the seconds until the next search for missing images is due, or None if none is scheduled."""
        if self._ranges:
            return 0.0
        times = [*(rest.due for rest in self._retries.values()), *(due for due, _, _ in self._new_blocks)]
        return min((max(due - now, 0.0) for due in times), default=None)
