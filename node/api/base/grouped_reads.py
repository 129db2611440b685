"""Small reads in groups: whatever the event loop asks in one turn is read in one go.

Owns when a group begins, in which thread, and who is told. Handing a question to a thread and back costs more than a look-up
itself. Together, a hundred of them share that; and once many in a row took next to no time, the loop reads by itself.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from typing import Final, Generic, TypeVar

Q = TypeVar("Q")
A = TypeVar("A")

QUICK_SECONDS: Final = 2e-3
"""For a question: what the event loop may wait. A disk that has to be asked takes longer."""

QUICK_BEFORE: Final = 100
"""Quick answers in a row, since when the loop reads by itself."""


class GroupedReads(Generic[Q, A]):
    """Answers questions of one event loop in groups; while one is read, the next one gathers."""

    def __init__(self, executor: Executor, read: Callable[[Sequence[Q]], Sequence[A | Exception]]) -> None:
        """``read`` returns the answers in order, each a value or what is to be raised."""
        self._executor = executor
        self._read = read
        self._quick = 0
        self._waiting: list[tuple[Q, asyncio.Future[A]]] = []
        self._is_under_way = False

    def expect_slow(self) -> None:
        """Read in the executor again until answers are quick: what is read has changed."""
        self._quick = 0

    async def ask(self, question: Q) -> A:
        """Return the answer to a question."""
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[A] = loop.create_future()
        self._waiting.append((question, answer))
        if not self._is_under_way:
            self._is_under_way = True
            loop.call_soon(self._begin, loop)  # after the other requests of this turn
        return await answer

    def _begin(self, loop: asyncio.AbstractEventLoop) -> None:
        group, self._waiting = self._waiting, []
        self._is_under_way = bool(group)
        if not group:
            return
        questions = [question for question, _ in group]
        if self._quick < QUICK_BEFORE:
            reading = loop.run_in_executor(self._executor, self._read_timed, questions)
        else:
            reading = loop.create_future()
            try:
                reading.set_result(self._read_timed(questions))
            except Exception as error:  # noqa: BLE001 - as from the executor
                reading.set_exception(error)
        reading.add_done_callback(lambda done: self._tell(loop, group, done))

    def _read_timed(self, questions: Sequence[Q]) -> Sequence[A | Exception]:
        started = time.perf_counter()
        answers = self._read(questions)
        is_quick = time.perf_counter() - started < QUICK_SECONDS * len(questions)
        self._quick = self._quick + len(questions) if is_quick else 0
        return answers

    def _tell(
        self,
        loop: asyncio.AbstractEventLoop,
        group: Sequence[tuple[Q, asyncio.Future[A]]],
        done: asyncio.Future[Sequence[A | Exception]],
    ) -> None:
        error = asyncio.CancelledError() if done.cancelled() else done.exception()
        answers = [error] * len(group) if error is not None else done.result()
        for (_, waiting), answer in zip(group, answers, strict=True):
            if waiting.done():  # whoever asked has left
                continue
            if isinstance(answer, BaseException):
                waiting.set_exception(answer)
            else:
                waiting.set_result(answer)
        self._begin(loop)
