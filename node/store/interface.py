"""Defines the store's interface: an ordered, transactional key-value database.

Keys are 1 to 511 bytes and sort bytewise, values are any bytes, and buckets are the names in
`schema.BUCKETS`. Every implementation guarantees the following:

- A read sees a snapshot: later commits are invisible to it.
- `transact` runs its function as the only writer. When it returns, all changes are durable. If the function
  raises, none is kept.
- The function may be run again from the start, for example after LMDB's map has grown, so it must have no
  side effects except through its writer.
- A thread with an open read may not call `transact`, and transactions do not nest. Either would deadlock, so
  both raise `StoreMisuse`. Keep reads short, and never hold one across an `await`.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from typing import Protocol, Self


class Reader(Protocol):
    """A read-only snapshot of all the store's tables (buckets).

    The bytes that it returns are copies, which stay valid after the read has ended. It can be used wherever a
    `consensus.base.kv.StateReader` is expected.
    """

    def get(self, bucket: str, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""

    def scan(
        self,
        bucket: str,
        /,
        *,
        start: bytes = b"",
        stop: bytes | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield (key, value) with start <= key < stop in ascending order, or descending with `reverse`.

        At most `limit` rows. A writer may change the bucket while it scans it: rows that it puts or deletes
        meanwhile may or may not be seen, every other row is seen once.
        """

    def count(self, bucket: str, /) -> int:
        """Return how many keys the bucket holds."""


class Writer(Reader, Protocol):
    """The store's single write transaction. Its reads see its own changes."""

    def put(self, bucket: str, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key`, replacing any existing value."""

    def put_many(self, bucket: str, rows: Iterable[tuple[bytes, bytes]], /) -> None:
        """Store every (key, value) of `rows`. This is fastest if the keys ascend."""

    def delete(self, bucket: str, key: bytes, /) -> None:
        """Delete `key` if it exists."""


class Store(Protocol):
    """A transactional key-value store. Open it with the implementation's `open`, and close it by using `with`."""

    def read(self) -> AbstractContextManager[Reader]:
        """Return a context manager that yields a consistent snapshot of the store."""

    def transact[T](self, change: Callable[[Writer], T], /) -> T:
        """Run `change` in a write transaction, commit durably, and return its result."""

    def close(self) -> None:
        """Wait for open transactions to end, then close the store. Closing again does nothing."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
