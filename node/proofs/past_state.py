"""Reconstructs the ledger state as it was at an earlier block, by undoing blocks in memory.

The store keeps only the current state. A proof needs a few tables (buckets) of the earlier state in full, and
only the Merkle roots of the others, so nothing else is reconstructed.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import msgpack

from facechain.consensus.base import sparse_merkle
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.block import SealedHeader
from facechain.consensus.state import TREES
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.errors import StoreDamaged
from facechain.node.store.schema import Table

from .errors import EvidenceUnavailable

ROOT_KEY: Final = sparse_merkle.node_key(0, 0)
"""The database key of a sparse Merkle tree's top node. That node alone is enough to compute the root hash."""

AUTHORITY_BUCKETS: Final = frozenset(
    {Bucket.ROLES, Bucket.ROLES_TREE, Bucket.META_STATE, Bucket.RECORD_INDEX}
)
"""The tables of the ledger state that are needed to prove who had which role, and which images were registered."""

REVOCATION_BUCKETS: Final = AUTHORITY_BUCKETS | {
    Bucket.STAGES,
    Bucket.STAGES_TREE,
    Bucket.PARAMETERS,
    Bucket.PARAMETERS_TREE,
}
"""The tables of the ledger state that are needed to prove whether a registration is still valid.

They hold the keys' roles, the withdrawals, and the newest block that was declared final.
"""


@dataclass(frozen=True, slots=True)
class OverlaidState:
    """Reads the ledger state from `reader`, except that values in `changed` take precedence."""

    reader: StateReader
    changed: Mapping[tuple[Bucket, bytes], bytes | None]

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""
        at = (bucket, key)
        return self.changed[at] if at in self.changed else self.reader.get(bucket, key)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedPastState:
    """A cached copy of the ledger state at an earlier block.

    To save memory, it holds only the entries that differ from the state at the tip when it was saved.
    """

    block: SealedHeader
    changed: dict[tuple[Bucket, bytes], bytes | None]

    def on(self, newer: dict[tuple[Bucket, bytes], bytes | None]) -> SavedPastState:
        """Return a copy of this saved state that can be used after the chain's tip has moved on.

        A saved state holds only the entries that differ from the tip's state. `newer` has the entries that
        changed between the previous tip and the new one, with their values at the previous tip.
        """
        return SavedPastState(block=self.block, changed={**newer, **self.changed})


@dataclass(frozen=True, slots=True)
class _RawHeader:
    """A signed block header that is kept as bytes, without being decoded.

    That saves time, because reconstructing an old ledger state may read hundreds of thousands of headers.
    """

    block_hash: bytes
    sealed: bytes

    @classmethod
    def of(cls, chain: ChainReader, block_hash: bytes) -> _RawHeader:
        found = next(chain.sealed_rows((block_hash,)), None)
        if found is None:
            raise StoreDamaged(block_hash, "header")
        return cls(block_hash, found)

    @property
    def height(self) -> int:
        return int.from_bytes(self.sealed[4:12], "big")

    @property
    def previous(self) -> bytes:
        return self.sealed[12:44]


class PastState:
    """Part of the ledger state as it was at an earlier block, reconstructed by undoing blocks from the tip."""

    def __init__(self, chain: ChainReader, whole: frozenset[Bucket] = AUTHORITY_BUCKETS) -> None:
        """Start with the ledger state at the tip. `chain` must stay open while this object is used.

        Once blocks have been undone, only the tables in `whole` can be read in full. For the other tables,
        only the roots of their Merkle trees are available.
        """
        self._chain = chain
        self._whole = whole
        self._root_only = frozenset(TREES.values()) - whole
        self.changed: dict[tuple[Bucket, bytes], bytes | None] = {}
        """The entries in which this earlier ledger state differs from the current one.

        It maps (table, key) to the earlier value, or to None if the key did not exist then.
        """
        self._at = _RawHeader.of(chain, chain.tip_hash())

    @property
    def block(self) -> SealedHeader:
        """The header of the last block applied in this state."""
        return SealedHeader.decode(self._at.sealed)

    @property
    def height(self) -> int:
        """The height of the last block applied in this state."""
        return self._at.height

    def step_back(self) -> None:
        """Rewind the state by one block.

        Raises:
            EvidenceUnavailable: the block has no undo data.
            StoreDamaged: the undo data cannot be decoded.
        """
        undo = self._chain.reader.get(Table.UNDO, self._at.block_hash)
        if undo is None:
            raise EvidenceUnavailable(f"the undo data of block {self.height}")
        try:
            # The data is trusted, and msgpack's C decoder is a hundred times faster than the strict reader.
            for name, key, old, _ in msgpack.unpackb(undo):
                if name in self._whole or (name in self._root_only and key == ROOT_KEY):
                    self.changed[Bucket(name), key] = old
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise StoreDamaged(self._at.block_hash, "undo data", str(error)) from error
        self._at = _RawHeader.of(self._chain, self._at.previous)

    def jump(self, mark: SavedPastState) -> None:
        """Go straight to the saved earlier state `mark`, instead of undoing blocks one by one.

        `mark` holds only differences from a tip's state. That tip must be the one at which this object
        started.
        """
        self._at, self.changed = _RawHeader(mark.block.hash, mark.block.encode()), dict(mark.changed)

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value that `key` had in the table `bucket` at this earlier block, or None if it had none.

        Only some tables are reconstructed. Raises ValueError for an entry outside those.
        """
        # The history tree is append-only, so the nodes that an earlier state needs are unchanged.
        if not (
            bucket in self._whole
            or bucket is Bucket.HISTORY
            or (bucket in self._root_only and key == ROOT_KEY)
        ):
            raise ValueError(f"this past state does not track {bucket}/{key.hex()}")
        return OverlaidState(self._chain.reader, self.changed).get(bucket, key)


def sealed_header(chain: ChainReader, block_hash: bytes | None) -> SealedHeader:
    """Return a block's signed header. Raises StoreDamaged if `block_hash` is None or the header is not stored."""
    sealed = None if block_hash is None else chain.sealed_header(block_hash)
    if sealed is None:
        raise StoreDamaged(block_hash or b"", "header")
    return sealed
