"""A timeout that is cheap enough to restart for every frame.

asyncio's timeouts create and cancel a timer on each use, which costs more than handling a small frame. Here,
starting and stopping only assign a variable. One timer keeps running, and when it fires early it is
rescheduled for the remaining time.
"""

import asyncio
from collections.abc import Callable


class Deadline:
    """A timeout that is cheap to restart. It needs a running event loop, and must be closed after use."""

    __slots__ = ("_due", "_loop", "_on_due", "_seconds", "_timer")

    def __init__(self, seconds: float, on_due: Callable[[], object]) -> None:
        """Create a countdown of `seconds` that calls `on_due` when it runs out.

        The countdown does not run until `begin` starts it. Calling `begin` again restarts it, and `end` stops
        it.
        """
        self._seconds = seconds
        self._on_due = on_due
        self._loop = asyncio.get_running_loop()
        self._due: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    def begin(self) -> None:
        """Start the countdown, or restart it if it is running."""
        self._due = self._loop.time() + self._seconds
        if self._timer is None:
            self._timer = self._loop.call_at(self._due, self._on_timer)

    def extend(self, seconds: float) -> None:
        """Add time to a running countdown, up to its full length."""
        if self._due is not None:
            self._due = min(self._due + seconds, self._loop.time() + self._seconds)

    def end(self) -> None:
        """Stop the countdown. The asyncio timer behind it is not cancelled, so that the next `begin` can reuse it."""
        self._due = None

    def close(self) -> None:
        """Stop the countdown and cancel the underlying timer."""
        self._due = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_timer(self) -> None:
        self._timer = None
        if self._due is None:
            return
        if self._loop.time() < self._due:
            self._timer = self._loop.call_at(self._due, self._on_timer)
            return
        self._due = None
        self._on_due()
