"""Runs the function calls of a long job in worker processes, because threads would contend for the GIL.

The first calls run in the caller's process, so that a short job starts no worker. If a worker cannot start or
dies, its call and all later calls also run in the caller's process. The caller therefore gets the same
results and errors as from direct calls.
"""

from __future__ import annotations

import pickle
import threading
import time
from collections.abc import Callable
from typing import Final, TypeVar, cast

from facechain.media.system.resources import usable_cores

from .python_process import can_start, worker_program
from .worker_pool import WorkerDiedError, WorkerPool, WorkerStartError, serve

ArgumentT = TypeVar("ArgumentT")
ResultT = TypeVar("ResultT")

WORKERS: Final = min(8, usable_cores())
OWN_SECONDS: Final = 1.5
"""The CPU time that calls may use in this process before workers take over.

Starting a worker takes about a third of this time.
"""
SINGLE_THREADED: Final = {"OPENBLAS_NUM_THREADS": "1"}
"""The environment variables that limit NumPy in a worker to one thread.

A worker should use one core, and NumPy's idle threads would busy-wait on the other cores.
"""


class WorkerCalls:
    """Runs CPU-bound functions without side effects, in worker processes once a job proves long.

    Each calling thread uses one core. Call `close` after use.
    """

    def __init__(self) -> None:
        self._pool = WorkerPool(worker_program(__name__), variables=SINGLE_THREADED)
        self._free = threading.Semaphore(WORKERS)
        self._may_start = WORKERS > 1 and can_start()
        self._own_seconds = 0.0

    @property
    def has_workers(self) -> bool:
        """Whether the next call goes to a worker."""
        return self._may_start and self._own_seconds >= OWN_SECONDS

    def call(self, function: Callable[[ArgumentT], ResultT], argument: ArgumentT) -> ResultT:
        """Return `function(argument)`. The function, the argument and the result must be picklable."""
        if self.has_workers:
            try:
                with self._free:
                    answer = self._pool.answer(pickle.dumps((function, argument)))
                return cast("ResultT", pickle.loads(answer))  # noqa: S301 - from this process's own worker
            except (OSError, WorkerDiedError, WorkerStartError):
                self._may_start = False
        begun = time.thread_time()
        result = function(argument)
        self._own_seconds += time.thread_time() - begun
        return result

    def close(self) -> None:
        """End the workers. Later calls run in this process."""
        self._may_start = False
        self._pool.close()


def _answer(request: bytes) -> bytes:
    function, argument = pickle.loads(request)  # noqa: S301 - from the parent process
    return pickle.dumps(function(argument))


def main(descriptor: int) -> None:
    """Run a worker, which writes its results to the file descriptor `descriptor`."""
    serve(descriptor, lambda _: _answer)
