"""Runs the chain's coroutines synchronously, for callers that have no event loop.

The method that changes the tip, `ActiveChain.advance_with`, is a coroutine so that a running node can move its
slow steps to a thread. If it is given the function `run_here`, those steps run in the current thread, and the
coroutine never suspends.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Protocol


class RunWork(Protocol):
    """A callable with which the chain runs its slow database steps, either directly or in a worker thread.

    Nothing else may change the chain while a step runs.
    """

    async def __call__[T](self, work: Callable[[], T], /) -> T:
        """Run `work` and return its result."""


async def run_here[T](work: Callable[[], T], /) -> T:
    """Call `work` in the current thread."""
    return work()


def run_synchronously[T](change: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine without an event loop, and return its result. Raises RuntimeError if it suspends."""
    try:
        change.send(None)
    except StopIteration as ended:
        result: T = ended.value
        return result
    change.close()
    raise RuntimeError("the coroutine suspended, so it needs an event loop")
