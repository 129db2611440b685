"""Times out an HTTP transfer that makes too little progress, without limiting its total duration.

The node and the client use the same rule. A transfer starts with an allowance of some seconds, which runs
down as time passes and grows with the bytes transferred. The transfer is aborted when the allowance is used
up. That happens after a stall, or after long enough below the minimum rate.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from facechain.system.tcp_progress import tcp_progress

LOWEST_BYTES_PER_SECOND: Final = 2_048
"""The minimum transfer rate. Each time this many bytes are transferred, the allowance grows by a second."""
CHECKS_PER_STALL: Final = 10


class Stalled(TimeoutError):
    """A transfer has stopped, or is slower than the lowest rate."""


@asynccontextmanager
async def stall_limit(
    seconds: float | None,
    moved_bytes: Callable[[], int],
    *,
    by_average: bool = False,
    rate_factor: Callable[[], int] = lambda: 1,
) -> AsyncIterator[None]:
    """Raise Stalled in the `with` block if the counter `moved_bytes` grows too slowly.

    `seconds` is the initial allowance of time, and None disables the limit. The allowance never grows beyond
    `seconds`, unless `by_average` is set. Set that for a receiver whose large buffers accept data in rare
    bursts. `rate_factor` returns the current multiplier for the minimum rate.
    """
    if seconds is None:
        yield
        return
    loop, step_seconds, limit = asyncio.get_running_loop(), seconds / CHECKS_PER_STALL, asyncio.timeout(None)

    timer: asyncio.TimerHandle

    def check(left_seconds: float, before: int) -> None:
        nonlocal timer
        moved = max(moved_bytes(), before)
        # Steps are counted, so that a busy or suspended process does not blame the line.
        left_seconds += (moved - before) / (LOWEST_BYTES_PER_SECOND * rate_factor()) - step_seconds
        if left_seconds < step_seconds / 2:
            limit.reschedule(loop.time())
        else:
            kept_seconds = left_seconds if by_average else min(left_seconds, seconds)
            timer = loop.call_later(step_seconds, check, kept_seconds, moved)  # noqa: F821 - deleted after its last call

    timer = loop.call_later(step_seconds, check, seconds, moved_bytes())
    try:
        async with limit:
            yield
    except TimeoutError:
        if limit.expired():
            raise Stalled from None
        raise
    finally:
        timer.cancel()
        # `check` refers to itself, and would keep the transferred body until the cycle collector runs.
        del check


def sent_bytes(transport: asyncio.WriteTransport) -> int:
    """Return a counter that grows as written data leaves the machine.

    If the kernel does not report this, the counter grows as the data leaves the process.
    """
    counters = tcp_progress(transport.get_extra_info("socket"))
    return -transport.get_write_buffer_size() if counters is None else counters.sent_bytes
