"""Gives each machine of a history its own wall clock, although all of them share one process."""

import asyncio
import time
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field
from unittest.mock import patch

_OF_NODE = ContextVar("the machine of the node whose code is running", default=None)


@dataclass
class Clocks:
    """A machine is named by its data directory."""

    ahead_seconds: dict = field(default_factory=dict)
    _of_command: str | None = None

    @contextmanager
    def installed(self):
        real_ns = time.time_ns

        def time_ns():
            return real_ns() + self.ahead_seconds.get(_OF_NODE.get() or self._of_command, 0) * 10**9

        with patch.multiple(time, time_ns=time_ns, time=lambda: time_ns() / 1e9):
            yield

    @contextmanager
    def command_on(self, folder):
        """Give this machine's clock to every thread that does not work for a node."""
        self._of_command = folder.name
        try:
            yield
        finally:
            self._of_command = None


@contextmanager
def node_on(folder):
    """Give this machine's clock to the caller, and to all tasks that it starts."""
    token = _OF_NODE.set(folder.name)
    try:
        yield
    finally:
        _OF_NODE.reset(token)


class NodeLoop(asyncio.SelectorEventLoop):
    """Passes a node's clock on to its worker threads."""

    def run_in_executor(self, executor, func, *args):
        return super().run_in_executor(executor, copy_context().run, func, *args)
