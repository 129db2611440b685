"""Waiting for something to become true, with a deadline and a name for what did not happen in time."""

import asyncio
import time
from collections.abc import Awaitable, Callable

POLL_SECONDS = 0.02
POLL_SECONDS_MAX = 0.1
POLL_SHARE = 0.1
"""Asking again takes processor time from what is waited for: the pauses grow with the time that has passed."""

PATIENCE = 6
"""Deadlines here end a wait for what never comes. They are this much longer than it should take, since other work may
hold the cores."""


def pause_after(waited_seconds: float) -> float:
    """Return how long to wait before asking again."""
    return min(POLL_SECONDS_MAX, max(POLL_SECONDS, POLL_SHARE * waited_seconds))


def wait_until[Found](condition: Callable[[], Found | None], *, seconds: float, what: str) -> Found:
    """Return the first true value of `condition`, asked again and again; AssertionError long after `seconds`."""
    begun = time.monotonic()
    while True:
        found = condition()
        if found:
            return found
        waited = time.monotonic() - begun
        if waited > PATIENCE * seconds:
            raise AssertionError(f"expected {what} within {PATIENCE * seconds:g} s; got {found!r}")
        time.sleep(pause_after(waited))


async def eventually[Found](
    condition: Callable[[], Found | Awaitable[Found | None] | None], *, seconds: float, what: str
) -> Found:
    """Return the first true value of a plain or async `condition` without blocking the loop; see `wait_until`."""
    begun = time.monotonic()
    while True:
        found = condition()
        if isinstance(found, Awaitable):
            found = await found
        if found:
            return found
        waited = time.monotonic() - begun
        if waited > PATIENCE * seconds:
            raise AssertionError(f"expected {what} within {PATIENCE * seconds:g} s; got {found!r}")
        await asyncio.sleep(pause_after(waited))
