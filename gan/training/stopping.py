"""Lets a caller stop a job of several training stages between two steps."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

Stopping = Callable[[], AbstractContextManager[Callable[[], bool]]]
"""Opens a context around each stretch of training, which yields a function that says whether to stop.

The job then writes a checkpoint and raises `KeyboardInterrupt`. Its other work, such as reading the data, happens
outside the context, so that a signal need not wait for it.
"""


def never_stopping() -> AbstractContextManager[Callable[[], bool]]:
    return nullcontext(lambda: False)
