"""Provides a temporary ledger state for `db verify`, in an LMDB file so that its size is not limited by memory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import lmdb

from facechain.consensus.base.kv import Bucket, Delta
from facechain.media.files.temporary import temporary_folder
from facechain.node.store.lmdb_store import NEW_FORMAT

MAP_BYTES: Final = 1 << 38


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
def scratch_state() -> Iterator[ScratchState]:
    """Open an empty temporary state, which is deleted when the `with` block ends."""
    with (
        temporary_folder() as folder,
        lmdb.Environment(
            str(folder),
            map_size=MAP_BYTES,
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
