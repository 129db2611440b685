"""Waits for the worker threads that a node in this process leaves running.

Cancelling a task does not stop the function that it passed to `asyncio.to_thread`. A real node has a loop of
its own, and `asyncio.run` waits for such functions before the store is closed. The nodes of a test share one
loop, so without this module a stopped node could still change the files of its successor.
"""

import asyncio
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from weakref import WeakSet

from .deadline import eventually

_UNFINISHED: ContextVar[set[Future]] = ContextVar("unfinished")
_PREPARED_LOOPS = WeakSet()


class _RecordingExecutor(ThreadPoolExecutor):
    def submit(self, function, /, *args, **keywords):
        future = super().submit(function, *args, **keywords)
        if (unfinished := _UNFINISHED.get(None)) is not None:
            unfinished.add(future)
            future.add_done_callback(unfinished.discard)
        return future


class WorkerThreads:
    """Tracks the calls that tasks started with `context` make in the running loop's default executor.

    The first instance replaces that executor, so the loop no longer waits for calls made before then.
    """

    def __init__(self):
        if (loop := asyncio.get_running_loop()) not in _PREPARED_LOOPS:
            loop.set_default_executor(_RecordingExecutor(thread_name_prefix="asyncio"))
            _PREPARED_LOOPS.add(loop)
        self._unfinished = set()
        self.context = copy_context()
        self.context.run(_UNFINISHED.set, self._unfinished)

    async def finish(self):
        """Wait until all those calls have returned, including the ones whose tasks were cancelled."""
        await eventually(
            lambda: not self._unfinished, seconds=20, what="the end of the node's worker threads"
        )
