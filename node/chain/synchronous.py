"""Runs the chain's coroutines synchronously, for callers that have no event loop.

`ChainState.advance_with` is a coroutine so that `ChainRunner` can move its slow steps to a thread. With
`run_here` those steps run inline and the coroutine never suspends.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

T = TypeVar("T")


class RunWork(Protocol):
    """Runs a function that uses only the store, in any thread, while nothing else changes the chain."""

    async def __call__(self, work: Callable[[], T], /) -> T:
        """Run `work` and return its result."""
        ...


async def run_here(work: Callable[[], T], /) -> T:
    """Call `work` in the current thread."""
    return work()


def run_synchronously(change: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends to completion, and return its result."""
    try:
        change.send(None)
    except StopIteration as ended:
        result: T = ended.value
        return result
    change.close()
    raise RuntimeError("the coroutine suspended, so it needs an event loop")
