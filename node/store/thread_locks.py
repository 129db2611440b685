"""Coordinates the threads that use the chain database: any number of readers, and one writer.

Readers are kept out while LMDB's memory map is resized. Both implementations of the database use these locks.
Threads are tracked by id, so a call that would wait for its own thread raises an error instead of
deadlocking.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from threading import Condition, get_ident
from typing import Final

from .errors import StoreBusy, StoreClosed, StoreLost, StoreMisuse

DRAIN_SECONDS_MAX: Final = 30.0
"""How long resizing or closing the store waits for open reads. Keeping a read open for longer is a bug."""


class StoreLocks:
    """The locks that admit readers and the single writer to an open store."""

    def __init__(self, *, drain_seconds: float = DRAIN_SECONDS_MAX) -> None:
        self._condition = Condition()
        self._readers: Counter[int] = Counter()
        self._writer: int | None = None
        self._draining = False
        self._closed = False
        self.lost: StoreLost | None = None
        """The failure after which the store admits nobody."""
        self._drain_seconds = drain_seconds

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Register the current thread as a reader. Nested reads never block."""
        me = get_ident()
        with self._condition:
            while self._draining and me not in self._readers:
                self._condition.wait()
            self._check_open()
            self._readers[me] += 1
        try:
            yield
        finally:
            with self._condition:
                self._readers[me] -= 1
                if not self._readers[me]:
                    del self._readers[me]
                self._condition.notify_all()

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Become the only writer, waiting for the current one to finish."""
        me = get_ident()
        with self._condition:
            if self._writer == me:
                raise StoreMisuse("transactions cannot be nested")
            self._refuse_own_read("transact")
            while self._writer is not None:
                self._condition.wait()
            self._check_open()
            self._writer = me
        try:
            yield
        finally:
            with self._condition:
                self._writer = None
                self._condition.notify_all()

    @contextmanager
    def alone(self) -> Iterator[None]:
        """Wait until no thread is reading, then keep new readers out until the `with` block ends.

        Raises StoreBusy if the open reads do not end in time.
        """
        with self._condition:
            self._draining = True
            try:
                self._drain()
                yield
            finally:
                self._draining = False
                self._condition.notify_all()

    def close(self) -> bool:
        """Wait for all readers and the writer, then refuse new ones. Return False if already closed."""
        me = get_ident()
        with self._condition:
            if self._closed:
                return False
            if self._writer == me:
                raise StoreMisuse("cannot close the store while this thread's transaction is running")
            self._refuse_own_read("close")
            if not self._condition.wait_for(lambda: self._writer is None, self._drain_seconds):
                raise StoreBusy(
                    f"a transaction ran for over {self._drain_seconds:g} s", advice="let it end, then close"
                )
            self._drain()
            self._closed = True
            return True

    def _drain(self) -> None:
        if not self._condition.wait_for(lambda: not self._readers, self._drain_seconds):
            raise StoreBusy(
                f"{self._readers.total()} read(s) still open after {self._drain_seconds:g} s",
                advice="try again",
            )

    def _refuse_own_read(self, what: str) -> None:
        if get_ident() in self._readers:
            raise StoreMisuse(
                f"cannot {what} while this thread has an open read", advice="end the read first"
            )

    def _check_open(self) -> None:
        if self.lost is not None:
            raise copy(self.lost)
        if self._closed:
            raise StoreClosed("the store is closed", advice="open it again")
