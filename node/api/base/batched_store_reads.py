"""Batches the small store reads that requests make during one iteration of the event loop.

Handing a read to a thread and back costs more than the lookup itself, so a whole batch shares one hand-off.
After many consecutive fast reads, batches run directly on the event loop until one is slow.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from typing import Final

QUICK_SECONDS: Final = 2e-3
"""Average seconds per database read below which reads count as fast enough to run on the event loop.

A read that has to go to the disk, rather than the page cache, takes longer.
"""

QUICK_BEFORE: Final = 100
"""Number of consecutive fast reads after which reads run on the event loop instead of in a thread."""


class GroupedReads[Q, A]:
    """Collects small database reads from concurrent requests and runs them together, to save thread switches.

    Reads that arrive while one group is running form the next group.
    """

    def __init__(self, executor: Executor, read: Callable[[Sequence[Q]], Sequence[A | Exception]]) -> None:
        """Set up the batching of database queries.

        `read` runs one batch: it takes a list of queries, and returns a result or an exception for each, in
        the same order. It is called in `executor`, or directly on the event loop once it has proved to be
        fast.
        """
        self._executor = executor
        self._read = read
        self._fast_reads = 0
        self._waiting: list[tuple[Q, asyncio.Future[A]]] = []
        self._is_under_way = False

    def expect_slow(self) -> None:
        """Run the next database reads in a thread instead of on the event loop, until they prove to be fast again.

        Call this when the data has changed, because the first reads afterwards may be slow.
        """
        self._fast_reads = 0

    async def ask(self, question: Q) -> A:
        """Add a query to the next group of database reads, and wait for its result."""
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[A] = loop.create_future()
        self._waiting.append((question, answer))
        if not self._is_under_way:
            self._is_under_way = True
            loop.call_soon(self._begin, loop)  # after this iteration's other requests
        return await answer

    def _begin(self, loop: asyncio.AbstractEventLoop) -> None:
        group, self._waiting = self._waiting, []
        self._is_under_way = bool(group)
        if not group:
            return
        questions = [question for question, _ in group]
        if self._fast_reads < QUICK_BEFORE:
            reading = loop.run_in_executor(self._executor, self._read_timed, questions)
        else:
            reading = loop.create_future()
            try:
                reading.set_result(self._read_timed(questions))
            except Exception as error:  # noqa: BLE001 - pass it on, as the executor would
                reading.set_exception(error)
        reading.add_done_callback(lambda done: self._deliver_results(loop, group, done))

    def _read_timed(self, questions: Sequence[Q]) -> Sequence[A | Exception]:
        started = time.perf_counter()
        answers = self._read(questions)
        is_quick = time.perf_counter() - started < QUICK_SECONDS * len(questions)
        self._fast_reads = self._fast_reads + len(questions) if is_quick else 0
        return answers

    def _deliver_results(
        self,
        loop: asyncio.AbstractEventLoop,
        group: Sequence[tuple[Q, asyncio.Future[A]]],
        done: asyncio.Future[Sequence[A | Exception]],
    ) -> None:
        error = asyncio.CancelledError() if done.cancelled() else done.exception()
        answers = [error] * len(group) if error is not None else done.result()
        for (_, waiting), answer in zip(group, answers, strict=True):
            if waiting.done():  # the caller was cancelled
                continue
            if isinstance(answer, BaseException):
                waiting.set_exception(answer)
            else:
                waiting.set_result(answer)
        self._begin(loop)
