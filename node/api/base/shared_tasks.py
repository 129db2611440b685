"""Lets concurrent requests share one run of slow work, which goes on if they stop waiting."""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any

from .error_responses import try_again


class SharedTasks[T]:
    """Runs at most one task for each key, and keeps no results. Use it on the event loop."""

    def __init__(self, what: str, limit: int) -> None:
        """`what` names the work in the error that a request gets while `limit` other tasks are running."""
        self._what, self._limit = what, limit
        self._tasks: dict[Hashable, asyncio.Task[T]] = {}

    async def run(
        self, key: Hashable, work: Callable[[], Coroutine[Any, Any, T]], wait_seconds: float | None = None
    ) -> T:
        """Return the result of the running task for `key`, or else that of `work()`.

        Raises:
            ApiProblem: 503 `busy`, if too many tasks are running or the result takes longer than `wait_seconds`.
        """
        task = self._tasks.get(key)
        if task is None and len(self._tasks) < self._limit:
            task = self._tasks[key] = asyncio.create_task(work())
            task.add_done_callback(lambda _: self._finish(key))
        if task is not None:
            await asyncio.wait([task], timeout=wait_seconds)
            if task.done():
                return task.result()
        raise try_again("busy", f"this node is busy {self._what}; try again")

    def _finish(self, key: Hashable) -> None:
        task = self._tasks.pop(key)
        if not task.cancelled():
            task.exception()  # it is raised in the requests that still wait, and there may be none

    async def close(self) -> None:
        """Cancel the running tasks, and wait for them to end."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
