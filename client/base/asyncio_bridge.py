"""Bridges blocking code and asyncio: runs blocking functions from coroutines, and coroutines from blocking code.

`BlockingClient` builds a blocking client from an asynchronous one, which then runs on an event loop in a background
thread.
"""

import asyncio
import contextvars
import os
import threading
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from functools import partial, wraps
from inspect import signature
from typing import Any, ClassVar, Concatenate, Final, Self

from facechain.system.files.lock_waits import cancellation

_Ready = Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]]
"""Delivers a started thread's event loop and the event that ends it, or the error that kept it from starting."""
_SIGNAL_CHECK_SECONDS: Final = 0.2
_INHERITED: Final[list[object]] = []
"""The open clients that this process inherited from its parent, and has replaced.

They are kept, because collecting one would delete temporary files that the parent still uses.
"""


async def in_thread[**ArgumentsP, ResultT](
    function: Callable[ArgumentsP, ResultT], *given: ArgumentsP.args, **named: ArgumentsP.kwargs
) -> ResultT:
    """Run a blocking function in a worker thread, and return its result.

    If the calling task is cancelled, even several times, CancelledError is raised only after the function has finished.
    The function gives up only a long wait for a lock.
    """
    context, cancelled = contextvars.copy_context(), threading.Event()
    context.run(cancellation.set, cancelled)
    # Unlike a task, this future is not cancelled when the event loop shuts down.
    call = partial(context.run, partial(function, *given, **named))
    work = asyncio.get_running_loop().run_in_executor(None, call)
    try:
        await asyncio.wait([work])
    except asyncio.CancelledError:
        cancelled.set()
        while not work.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([work])
        if not work.cancelled():
            work.exception()  # avoids "exception was never retrieved"
        raise
    return work.result()


def run_offline[ResultT](work: Coroutine[Any, Any, ResultT]) -> ResultT:
    """Run a coroutine that needs no client in a thread of its own, since the caller's may run an event loop already."""
    try:
        thread = LoopThread(nullcontext())
    except BaseException:
        work.close()
        raise
    try:
        return thread.run(work)
    finally:
        thread.close()


class LoopThread:
    """A background thread that runs an event loop and keeps one asynchronous context manager open.

    Any thread may run coroutines on it. The context is exited by `close`, or else on garbage collection or at
    process exit.
    """

    def __init__(self, context: AbstractAsyncContextManager[object]) -> None:
        """Start the thread, and enter the context manager `context` in it. Re-raise any error from either step."""
        ready: _Ready = Future()
        self._thread = threading.Thread(
            target=_run_loop, args=(context, ready), name="facechain-client", daemon=True
        )
        self._thread.start()
        self._process = os.getpid()
        try:
            self._loop, leave = ready.result()
        except Exception:
            self._thread.join()
            raise
        self.close = weakref.finalize(self, _end, self._thread, self._loop, leave)
        """Call this to exit the context manager `context` and end the thread. Further calls do nothing."""

    @property
    def is_open(self) -> bool:
        """Whether the thread runs. It does not in a forked child."""
        return self.close.alive and self._process == os.getpid()

    def run[ResultT](self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        """Run a coroutine in the background thread and return its result. Ctrl-C cancels it."""
        problem = None
        if self._process != os.getpid():
            problem = (
                "the client was opened before this process forked; "
                "call its `open()` again in this process, or create a new one"
            )
        elif not self.is_open:
            problem = "the client is closed; open a new one"
        elif threading.current_thread() is self._thread:
            problem = (
                "the client cannot be called from one of its own callbacks, because it would wait for itself"
            )
        if problem is not None:
            work.close()
            raise RuntimeError(problem)
        cancellable = _Cancellable(work)
        try:
            return _wait_for_result(asyncio.run_coroutine_threadsafe(cancellable.run(), self._loop))
        except BaseException:
            with suppress(RuntimeError):  # the loop is already closed
                self._loop.call_soon_threadsafe(cancellable.stop)
            raise


def _wait_for_result[ResultT](future: Future[ResultT]) -> ResultT:
    """Return the result of `future`, waking up regularly so that Python can handle Ctrl-C.

    A signal does not end a wait if it arrives just before the wait begins, or if another thread receives it.
    """
    while not future.done():
        with suppress(TimeoutError):
            future.exception(_SIGNAL_CHECK_SECONDS)
    return future.result()


class BlockingClient[ClientT: AbstractAsyncContextManager[object]]:
    """Base class of the blocking clients. It keeps an asynchronous client open in a background thread."""

    _USAGE: ClassVar[str]
    """A `with` statement that opens this client, for the error that says that the client is not open."""

    def __init__(self, client: ClientT, make_client: Callable[[], ClientT] | None = None) -> None:
        """Wrap `client`. `make_client` returns another one with the same settings, for use in a forked process."""
        self._client = client
        self._make_client = make_client
        self._thread: LoopThread | None = None
        self._opened_by: int | None = None

    def open(self) -> Self:
        """Start the client's background thread.

        Use this method where a `with` block is impractical, for example across notebook cells.

        A forked process must call this again, or use `with`, to get connections of its own.
        """
        if self._opened_by not in {None, os.getpid()} and self._make_client is not None:
            _INHERITED.append((self._client, self._thread))
            self._client, self._thread = self._make_client(), None
        if self._thread is None:
            self._opened_by = os.getpid()
            self._thread = LoopThread(self._client)
        return self

    def close(self) -> None:
        """Close all connections to the node, and stop the client's background thread."""
        thread, self._thread = self._thread, None
        if thread is not None:
            thread.close()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run[ResultT](self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        thread = self._thread
        if thread is None:
            work.close()
            raise RuntimeError(f"the client is not open; use `{self._USAGE}`, or call `open()`")
        return thread.run(work)


def blocking[ClientT: AbstractAsyncContextManager[object], **ArgumentsP, ResultT](
    method: Callable[Concatenate[ClientT, ArgumentsP], Coroutine[Any, Any, ResultT]],
) -> Callable[Concatenate[BlockingClient[ClientT], ArgumentsP], ResultT]:
    """Turn a method of an asynchronous client into one of a `BlockingClient`, with the same signature and docstring."""

    @wraps(method)
    def run(self: BlockingClient[ClientT], /, *args: ArgumentsP.args, **kwargs: ArgumentsP.kwargs) -> ResultT:
        return self._run(method(self._client, *args, **kwargs))

    # With `__wrapped__`, `Mock(spec=...)` would take the result for a coroutine function.
    del run.__wrapped__
    vars(run)["__signature__"] = signature(method)
    return run


class _Cancellable[ResultT]:
    """Wraps a coroutine so that it can be cancelled even before the loop has created its task."""

    def __init__(self, work: Coroutine[Any, Any, ResultT]) -> None:
        self._work = work
        self._task: asyncio.Task[Any] | None = None
        self._is_stopped = False

    async def run(self) -> ResultT:
        """Run the coroutine, unless `stop` was called first."""
        if self._is_stopped:
            self._work.close()
            raise asyncio.CancelledError
        self._task = asyncio.current_task()
        return await self._work

    def stop(self) -> None:
        """Cancel the coroutine, whether or not it has started. Call this in the loop's thread."""
        self._is_stopped = True
        if self._task is not None:
            self._task.cancel()


class _ExitSafeExecutor(ThreadPoolExecutor):
    """A thread pool that runs work in the caller's thread once the interpreter has begun to exit.

    Python stops all thread pools before it runs exit handlers, but a client still has files to write then.
    """

    def submit[**ArgumentsP, ResultT](
        self, fn: Callable[ArgumentsP, ResultT], /, *args: ArgumentsP.args, **kwargs: ArgumentsP.kwargs
    ) -> Future[ResultT]:
        try:
            return super().submit(fn, *args, **kwargs)
        except RuntimeError as error:
            if "cannot schedule new futures" not in str(error):
                raise
        done: Future[ResultT] = Future()
        try:
            done.set_result(fn(*args, **kwargs))
        except Exception as error:  # noqa: BLE001 - the future passes it on
            done.set_exception(error)
        return done


def _run_loop(context: AbstractAsyncContextManager[object], ready: _Ready) -> None:
    """Keep `context` open in a new event loop. Unlike `asyncio.run`, this also works at process exit."""
    runner = asyncio.Runner()
    try:
        runner.get_loop().set_default_executor(_ExitSafeExecutor(thread_name_prefix="asyncio"))
        runner.run(_keep_open(context, ready))
    except BaseException as error:
        if ready.done():
            raise
        ready.set_exception(error)
    finally:
        with suppress(RuntimeError):  # closing starts a thread, which Python may forbid at exit
            runner.close()


async def _keep_open(context: AbstractAsyncContextManager[object], ready: _Ready) -> None:
    leave = asyncio.Event()
    async with context:
        ready.set_result((asyncio.get_running_loop(), leave))
        await leave.wait()


def _end(thread: threading.Thread, loop: asyncio.AbstractEventLoop, leave: asyncio.Event) -> None:
    if thread.is_alive():  # the thread does not exist in a forked child
        loop.call_soon_threadsafe(leave.set)
        if threading.current_thread() is not thread:
            thread.join()
