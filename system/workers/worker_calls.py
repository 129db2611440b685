"""Runs the function calls of a long job in worker processes, because threads would contend for the GIL.

The first calls run in the caller's process, so that a short job starts no worker. If a worker cannot start or
dies, its call and all later calls also run in the caller's process. The caller therefore gets the same
results and errors as from direct calls.
"""

import pickle
import threading
import time
from collections import deque
from collections.abc import Buffer, Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Final, cast

from facechain.system.resources import usable_cores

from .python_process import can_start, worker_program
from .worker_pool import WorkerDiedError, WorkerPool, WorkerStartError, serve

WORKERS: Final = min(8, usable_cores())
OWN_SECONDS: Final = 1.5
"""The CPU time that calls may use in this process before workers take over.

Starting a worker takes about a third of this time.
"""
SINGLE_THREADED: Final = {"OPENBLAS_NUM_THREADS": "1", "OPENCV_FOR_THREADS_NUM": "1"}
"""The environment variables that limit NumPy and OpenCV in a worker to one thread.

A worker should use one core, and NumPy's idle threads would busy-wait on the other cores.
"""
THREAD_NAME: Final = "calls"
"""How the names of the threads of `WorkerCalls.map` begin."""

_last_functions: dict[type, object] = {}
"""A worker keeps its last function of each type, so that a neural network in it is not loaded for every call."""


def map_in_threads[ArgumentT, ResultT](
    function: Callable[[ArgumentT], ResultT],
    arguments: Iterable[ArgumentT],
    *,
    threads: int,
    queued: int = 0,
    name: str = THREAD_NAME,
) -> Generator[ResultT]:
    """Yield `function(argument)` for each argument, in order, and compute the next results meanwhile.

    Unlike `Executor.map`, it reads at most `threads + queued` arguments ahead, so its memory is bounded. After an
    error or Ctrl-C, it waits only for the calls that have begun.
    """
    waiting: deque[Future[ResultT]] = deque()
    pool = ThreadPoolExecutor(threads, thread_name_prefix=name)
    try:
        for argument in arguments:
            is_ready = bool(waiting) and waiting[0].done()
            waiting.append(pool.submit(function, argument))
            if is_ready or len(waiting) > threads + queued:
                yield waiting.popleft().result()
        while waiting:
            yield waiting.popleft().result()
    finally:
        pool.shutdown(cancel_futures=True)


class WorkerCalls:
    """Runs CPU-bound functions without side effects, in worker processes once a job proves long.

    Each calling thread uses one core. Call `close` after use.

    `workers` replaces `WORKERS` for a job that uses `map`. Its first calls run side by side, so each worker is
    preceded by `OWN_SECONDS`. If the job's `expected_seconds` are as long as that, workers take over at once.
    """

    def __init__(self, workers: int | None = None, *, expected_seconds: float = 0) -> None:
        self.workers = workers or WORKERS
        self._own_threads = workers or 1
        self._pool = WorkerPool(worker_program(__name__), variables=SINGLE_THREADED)
        self._free = threading.Semaphore(self.workers)
        self._may_start = self.workers > 1 and can_start()
        self._own_seconds, self._expected_seconds = 0.0, expected_seconds

    @property
    def has_workers(self) -> bool:
        """Whether the next call goes to a worker."""
        return (
            self._may_start
            and max(self._own_seconds, self._expected_seconds) >= OWN_SECONDS * self._own_threads
        )

    def call[ArgumentT, ResultT](
        self, function: Callable[[ArgumentT], ResultT], argument: ArgumentT
    ) -> ResultT:
        """Return `function(argument)`. The function, the argument and the result must be picklable."""
        if self.has_workers:
            try:
                with self._free:
                    answer = self._pool.answer(*_Pickled((function, argument)).parts)
                return cast("ResultT", pickle.loads(answer))  # noqa: S301 - from this process's own worker
            except OSError, WorkerDiedError, WorkerStartError:
                self._may_start = False
        begun = time.thread_time()
        result = function(argument)
        self._own_seconds += time.thread_time() - begun
        return result

    def map[ArgumentT, ResultT](
        self, function: Callable[[ArgumentT], ResultT], arguments: Iterable[ArgumentT], *, here: bool = False
    ) -> Generator[ResultT]:
        """Yield `function(argument)` for each argument, in order, with one call for each worker at a time.

        With `here`, all calls stay in threads of this process. That suits a function that releases the GIL, and has
        too much data to copy into each worker.
        """
        call = function if here else partial(self.call, function)
        return map_in_threads(call, arguments, threads=self.workers, queued=self.workers)

    def close(self) -> None:
        """End the workers. Later calls run in this process."""
        self._may_start = False
        self._pool.close()


class _Pickled:
    """A pickle in parts. Large arrays stay where they are, whereas `pickle.dumps` would copy them under the GIL."""

    def __init__(self, value: object) -> None:
        self.parts: list[memoryview] = []
        pickle.dump(value, self, pickle.HIGHEST_PROTOCOL)

    def write(self, data: Buffer) -> None:
        self.parts.append(pickle.PickleBuffer(data).raw())


def _answer(request: bytes) -> bytes:
    function, argument = pickle.loads(request)  # noqa: S301 - from the parent process
    _last_functions[type(function)] = function
    return pickle.dumps(function(argument))


def main(descriptor: int) -> None:
    """Run a worker, which writes its results to the file descriptor `descriptor`."""
    serve(descriptor, lambda _: _answer)
