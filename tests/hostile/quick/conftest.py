"""A clock that a test moves, so that the node's real timeouts expire without waiting."""

import asyncio
import time

import pytest

TURNS_PER_SECOND = 10
"""Iterations of the event loop after each step, in which expired timers and the tasks that they wake can run."""


class Clock:
    """Stands in for `time.monotonic`, which asyncio reads too. Between `stop` and `resume`, only the test moves it."""

    def __init__(self):
        self._source = self._real = time.monotonic
        self.ahead_seconds = 0.0

    def __call__(self):
        return self._source() + self.ahead_seconds

    def stop(self):
        stopped_at = self._real()
        self._source = lambda: stopped_at

    def resume(self):
        """Let time pass again, which closing a server or a connection may need."""
        self._source = self._real

    async def advance(self, seconds):
        for _ in range(seconds):
            self.ahead_seconds += 1
            for _ in range(TURNS_PER_SECOND):
                await asyncio.sleep(0)


@pytest.fixture
def clock(monkeypatch):
    moved = Clock()
    monkeypatch.setattr(time, "monotonic", moved)
    yield moved
    # A module that was imported during the test may keep this clock.
    moved.resume()
    moved.ahead_seconds = 0.0
