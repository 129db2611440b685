"""Threads between code that waits and code that must not: disk work for coroutines, coroutines for everybody else."""

from __future__ import annotations

import asyncio
import os
import threading
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any, Generic, ParamSpec, TypeVar

Given = ParamSpec("Given")
Found = TypeVar("Found")


async def in_thread(function: Callable[Given, Found], *given: Given.args, **named: Given.kwargs) -> Found:
    """Run what blocks beside the event loop. Who is cancelled meanwhile waits for its end, so that no write goes astray."""
    work = asyncio.ensure_future(asyncio.to_thread(function, *given, **named))
    try:
        return await asyncio.shield(work)
    except asyncio.CancelledError:
        await asyncio.wait([work])
        if not work.cancelled():
            work.exception()  # or asyncio complains that nobody looked at it
        raise


class LoopThread:
    """An event loop in a thread of its own, in which one asynchronous context is open.

    Any number of threads may hand it coroutines. The context is left by `close`, and at the latest when nobody knows the
    object any more or the process ends.
    """

    def __init__(self, context: AbstractAsyncContextManager[object]) -> None:
        """Enter the context; what it raises is raised here."""
        ready: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = Future()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(_keep_open(context, ready)), name="facechain-client", daemon=True
        )
        self._thread.start()
        self._process = os.getpid()
        try:
            self._loop, leave = ready.result()
        except Exception:
            self._thread.join()
            raise
        self.close = weakref.finalize(self, _end, self._thread, self._loop, leave)
        """Leave the context and end the thread; a second call does nothing."""

    @property
    def is_open(self) -> bool:
        """Tell whether coroutines can be handed over."""
        return self.close.alive

    def run(self, work: Coroutine[Any, Any, Found]) -> Found:
        """Return what a coroutine returns. Ctrl-C cancels it."""
        problem = None
        if not self.is_open:
            problem = "the client is closed; open a new one"
        elif self._process != os.getpid():
            problem = "the client was opened before this process forked; open it after the fork"
        elif threading.current_thread() is self._thread:
            problem = (
                "the client cannot be called from one of its own callbacks, because it would wait for itself"
            )
        if problem is not None:
            work.close()
            raise RuntimeError(problem)
        handed = _Handed(work)
        try:
            return asyncio.run_coroutine_threadsafe(handed.run(), self._loop).result()
        except BaseException:
            with suppress(RuntimeError):  # the loop has ended, and the work with it
                self._loop.call_soon_threadsafe(handed.stop)
            raise


class _Handed(Generic[Found]):
    """A coroutine on its way to a loop. Ctrl-C can come before the loop has said how to cancel it."""

    def __init__(self, work: Coroutine[Any, Any, Found]) -> None:
        self._work = work
        self._task: asyncio.Task[Any] | None = None
        self._is_stopped = False

    async def run(self) -> Found:
        """Return what the coroutine returns, unless it was stopped before."""
        if self._is_stopped:
            self._work.close()
            raise asyncio.CancelledError
        self._task = asyncio.current_task()
        return await self._work

    def stop(self) -> None:
        """Cancel it, started or not; to be called in the loop."""
        self._is_stopped = True
        if self._task is not None:
            self._task.cancel()


async def _keep_open(
    context: AbstractAsyncContextManager[object],
    ready: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]],
) -> None:
    leave = asyncio.Event()
    try:
        async with context:
            ready.set_result((asyncio.get_running_loop(), leave))
            await leave.wait()
    except BaseException as error:
        if ready.done():
            raise
        ready.set_exception(error)


def _end(thread: threading.Thread, loop: asyncio.AbstractEventLoop, leave: asyncio.Event) -> None:
    if thread.is_alive():  # not after a fork
        loop.call_soon_threadsafe(leave.set)
        if threading.current_thread() is not thread:
            thread.join()
