"""Reads the block hashes and the checkpoint of a stopped node, so that they can be compared with other records."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass

from facechain.consensus.params import Genesis
from facechain.consensus.state import StateView
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.role_holders import producers_at
from facechain.node.settings.data_dir import DataDir
from facechain.node.store.meta_keys import GENESIS_KEY, NETWORK_KEY
from facechain.node.store.schema import Table

from .open_store import ReadOnlyStore, exclusive_access


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredChain:
    """The active chain of a store."""

    network_id: bytes
    height: int
    final_height: int
    """The height of the newest checkpoint, or 0 if there is none."""
    administrators: tuple[bytes, ...]
    quorum: int = 1
    version: int = 1
    """The protocol version of the next block."""
    producers: frozenset[bytes] = frozenset()
    """The keys that may mine the next block."""
    block_hash: Callable[[int], bytes | None]


@contextmanager
def stored_chain(layout: DataDir, *, is_exclusive: bool = True) -> Iterator[StoredChain]:
    """Yield the chain of a data directory. If `is_exclusive`, no node can start meanwhile.

    Raises MaintenanceRefused (no store), StoreLocked or StoreError.
    """
    lock = exclusive_access(layout.store) if is_exclusive else nullcontext()
    with lock, ReadOnlyStore.open(layout.store) as store, store.read() as reader:
        state = StateView(reader)
        checkpoint = state.checkpoint()
        yield StoredChain(
            network_id=reader.get(Table.META, NETWORK_KEY) or b"",
            height=reader.count(Table.ACTIVE) - 1,
            final_height=0 if checkpoint is None else checkpoint[0],
            administrators=tuple(state.administrators()),
            quorum=state.quorum() or Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b"").params.quorum,
            version=state.schedule().version_at(reader.count(Table.ACTIVE)),
            producers=frozenset(producers_at(ChainReader(reader), reader.count(Table.ACTIVE))),
            block_hash=ChainReader(reader).block_hash,
        )
