"""Builds a blocking client from an asynchronous one, which then runs on an event loop in a background thread."""

import os
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from functools import wraps
from inspect import signature
from typing import Any, ClassVar, Concatenate, Final, Self

from .asyncio_bridge import LoopThread

_INHERITED: Final[list[object]] = []
"""The open clients that this process inherited from its parent, and has replaced.

They are kept, because collecting one would delete temporary files that the parent still uses.
"""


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
