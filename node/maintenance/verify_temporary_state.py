"""Provides a temporary ledger state for `db verify`, in an LMDB file so that its size is not limited by memory."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

import lmdb

from facechain.consensus.base.kv import Bucket, Delta
from facechain.node.store.interface import Reader
from facechain.node.store.lmdb_store import NEW_FORMAT
from facechain.system.files.temporary import temporary_folder

MAP_BYTES: Final = 1 << 38
"""The largest map that is tried. A map takes address space, which `ulimit -v` may limit, even while it is empty."""
MAP_BYTES_MIN: Final = 16 << 20
MAP_BYTES_PER_ROW: Final = 512
"""About three times what a row of the ledger state usually takes in LMDB."""


class ScratchState:
    """A temporary ledger state on which `db verify` applies and undoes blocks without changing the store.

    Create it with :func:`scratch_state`.
    """

    def __init__(self, transaction: lmdb.Transaction[bytes], databases: dict[str, lmdb._Database]) -> None:
        self._transaction = transaction
        self._databases = databases

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""
        return self._transaction.get(key, db=self._databases[bucket])

    def put(self, bucket: Bucket, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key`."""
        self._transaction.put(key, value, db=self._databases[bucket])

    def rows(self, bucket: Bucket, /) -> Iterator[tuple[bytes, bytes]]:
        """Yield every (key, value) pair in one table of the state, in ascending order of keys."""
        with self._transaction.cursor(self._databases[bucket]) as cursor:
            yield from cursor

    def apply(self, delta: Delta) -> None:
        """Apply a block's state changes. Raises ValueError if a change's old value differs from the current one."""
        for change in delta:
            if self.get(change.bucket, change.key) != change.old:
                raise ValueError(f"change of {change.bucket} {change.key.hex()}: it replaces another value")
            if change.new is None:
                self._transaction.delete(change.key, db=self._databases[change.bucket])
            else:
                self.put(change.bucket, change.key, change.new)


@contextmanager
def scratch_state(map_bytes: int = MAP_BYTES) -> Iterator[ScratchState]:
    """Open an empty temporary state of at most `map_bytes`, which is deleted when the `with` block ends."""
    with (
        temporary_folder() as folder,
        lmdb.Environment(
            str(folder),
            map_size=map_bytes,
            max_dbs=len(Bucket),
            sync=False,
            lock=False,
            lib_version=NEW_FORMAT,
        ) as environment,
    ):
        databases = {str(bucket): environment.open_db(bucket.encode()) for bucket in Bucket}
        transaction = environment.begin(write=True)
        try:
            yield ScratchState(transaction, databases)
        finally:
            transaction.abort()


def with_scratch_state[ResultT](reader: Reader, work: Callable[[ScratchState], ResultT]) -> ResultT:
    """Call `work` with an empty temporary state that is sized for the store of `reader`, and return its result.

    If the state fills up, `work` is called again with a larger, empty one.
    """
    map_bytes = MAP_BYTES_MIN + MAP_BYTES_PER_ROW * sum(reader.count(bucket) for bucket in Bucket)
    while map_bytes < MAP_BYTES:
        with suppress(lmdb.MapFullError), scratch_state(map_bytes) as state:
            return work(state)
        map_bytes *= 2
    with scratch_state(map_bytes) as state:
        return work(state)
