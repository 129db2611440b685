"""Measures the memory that one call of a generator takes, and works out how many calls fit side by side.

The need cannot be read from a generator's file, so the first call runs alone while the process's size is watched.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Final

from facechain.system.resources import resident_bytes

MEMORY_SHARE: Final = 0.7
"""The share of the spare memory that the calls may take. The rest is for the later steps, and for other processes."""
SAMPLE_SECONDS: Final = 0.002


def measure_call[ResultT](call: Callable[[], ResultT]) -> tuple[ResultT, int]:
    """Run `call` in a thread. Return its result, and the most bytes by which this process grew meanwhile."""
    before = peak = resident_bytes()
    with ThreadPoolExecutor(1, thread_name_prefix="render") as pool:
        future = pool.submit(call)
        running = {future}
        while running:
            running = wait(running, SAMPLE_SECONDS).not_done
            peak = max(peak, resident_bytes())
    return future.result(), peak - before


def calls_that_fit(*, call_bytes: int, spare_bytes: int) -> int:
    """Return how many calls may run at once, which is at least one."""
    return max(1, int(MEMORY_SHARE * spare_bytes) // call_bytes)
