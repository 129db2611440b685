"""Reads the block hashes and the checkpoint of a stopped node, so that they can be compared with other records."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import Retract
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.role_holders import producers_at
from facechain.node.store.interface import Reader
from facechain.node.store.meta_keys import GENESIS_KEY, NETWORK_KEY
from facechain.node.store.schema import Table
from facechain.system.data_dir import DataDir

from .open_store import ReadOnlyStore, exclusive_access


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredChain:
    """The active chain of a store."""

    network_id: bytes
    height: int
    final_height: int
    """The height of the newest checkpoint, or 0 if there is none."""
    administrators: tuple[bytes, ...]
    quorum: int
    version: int
    """The protocol version of the next block."""
    producers: frozenset[bytes]
    """The keys that may mine the next block."""
    block_hash: Callable[[int], bytes | None]
    has_statement: Callable[[bytes], bool]
    """Tells whether the statement with an id is in a block or in the mempool."""
    withdrawals_of: Callable[[bytes], Iterable[Retract]]
    """Lists the withdrawals that name a batch or stage, also the reinstated ones."""


@contextmanager
def stored_chain(layout: DataDir) -> Iterator[StoredChain]:
    """Yield the chain of a data directory. No node can start meanwhile.

    Raises MaintenanceRefused (no store), StoreLocked or StoreError.
    """
    with exclusive_access(layout.store), ReadOnlyStore.open(layout.store) as store, store.read() as reader:
        yield chain_in(reader)


def chain_in(reader: Reader) -> StoredChain:
    """Return the chain of a store. It can be used for as long as `reader`."""
    state = StateView(reader)
    checkpoint = state.checkpoint()
    chain = ChainReader(reader)
    pooled = cache(lambda: {Statement.decode(data).id for _, data in reader.scan(Table.MEMPOOL)})
    return StoredChain(
        network_id=reader.get(Table.META, NETWORK_KEY) or b"",
        height=reader.count(Table.ACTIVE) - 1,
        final_height=0 if checkpoint is None else checkpoint[0],
        administrators=tuple(state.administrators()),
        quorum=state.quorum() or Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b"").params.quorum,
        version=state.schedule().version_at(reader.count(Table.ACTIVE)),
        producers=frozenset(producers_at(chain, reader.count(Table.ACTIVE))),
        block_hash=chain.block_hash,
        has_statement=lambda statement: chain.place_of(statement) is not None or statement in pooled(),
        withdrawals_of=partial(_withdrawals_of, chain),
    )


def _withdrawals_of(chain: ChainReader, target: bytes) -> list[Retract]:
    statements = map(chain.statement_at, chain.naming(target, Kind.RETRACT))
    return [Retract.decode(item.payload) for item in statements if item]
