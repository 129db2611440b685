"""Limits how much memory the tasks that run at the same time may need together."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class MemoryBudget:
    """Makes each thread wait, first come first served, until the memory that its task needs is available.

    A task that needs the whole budget or more runs alone.
    """

    def __init__(self, total_bytes: int) -> None:
        self.total_bytes = total_bytes
        self._used_bytes = 0
        self._turn = threading.Lock()  # without it, small tasks could overtake a large one for ever
        self._freed = threading.Condition()

    @contextmanager
    def reserved(self, size_bytes: int) -> Iterator[None]:
        """Wait until `size_bytes` of the memory budget are free, and reserve them during a `with` block."""
        size_bytes = min(size_bytes, self.total_bytes)
        with self._turn, self._freed:
            self._freed.wait_for(lambda: self._used_bytes + size_bytes <= self.total_bytes)
            self._used_bytes += size_bytes
        try:
            yield
        finally:
            with self._freed:
                self._used_bytes -= size_bytes
                self._freed.notify_all()
