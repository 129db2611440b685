"""Earlier states of the active chain: the tip's, taken back block by block.

Owns the way back. The store keeps the last state only; undo data leads to those before it. A proof needs few parts of
an earlier state in whole, and of the others the roots of their trees, so nothing else is taken along.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import msgpack

from ...consensus.base import sparse
from ...consensus.base.kv import Bucket, StateReader
from ...consensus.block import SealedHeader
from ...consensus.state import TREES
from ..blocks.damage import StoreDamaged
from ..blocks.index import ChainReader
from ..store.schema import Table
from .unavailable import EvidenceUnavailable

ROOT_KEY: Final = sparse.node_key(0, 0)
"""Where a tree keeps its topmost node, which gives its root."""

AUTHORITY: Final = frozenset({Bucket.ROLES, Bucket.ROLES_TREE, Bucket.META_STATE, Bucket.RECORD_INDEX})
"""What tells who had which role, and which records there were."""

STANDING: Final = AUTHORITY | {
    Bucket.STAGES,
    Bucket.STAGES_TREE,
    Bucket.PARAMETERS,
    Bucket.PARAMETERS_TREE,
}
"""What tells how a registration stood: besides roles, what was withdrawn and which checkpoint was in force."""


@dataclass(frozen=True, slots=True)
class Altered:
    """A state that differs from the one of `reader` in what is `changed`."""

    reader: StateReader
    changed: Mapping[tuple[Bucket, bytes], bytes | None]

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""
        at = (bucket, key)
        return self.changed[at] if at in self.changed else self.reader.get(bucket, key)


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
    """A state on the way back."""

    block: SealedHeader
    changed: dict[tuple[Bucket, bytes], bytes | None]

    def on(self, newer: dict[tuple[Bucket, bytes], bytes | None]) -> Mark:
        """Return the same state, told from a later tip."""
        return Mark(block=self.block, changed={**newer, **self.changed})


@dataclass(frozen=True, slots=True)
class _Place:
    """A block on the way. Its header is left packed: hundreds of thousands may be passed."""

    block_hash: bytes
    sealed: bytes

    @classmethod
    def of(cls, chain: ChainReader, block_hash: bytes) -> _Place:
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
    """The state after a block of the active chain, as far as it is kept track of."""

    def __init__(self, chain: ChainReader, whole: frozenset[Bucket] = AUTHORITY) -> None:
        """Begin with the state after the tip of a snapshot, which must stay open."""
        self._chain = chain
        self._whole = whole
        self._root_only = frozenset(TREES.values()) - whole
        self.changed: dict[tuple[Bucket, bytes], bytes | None] = {}
        """What is different here from the tip's state, of what is kept track of."""
        self._at = _Place.of(chain, chain.tip_hash())

    @property
    def block(self) -> SealedHeader:
        """The block after which this is the state."""
        return SealedHeader.decode(self._at.sealed)

    @property
    def height(self) -> int:
        """Its height."""
        return self._at.height

    def step_back(self) -> None:
        """Take back the block.

        Raises:
            EvidenceUnavailable: there is no undo data for it.
            StoreDamaged: it does not read back.
        """
        undo = self._chain.reader.get(Table.UNDO, self._at.block_hash)
        if undo is None:
            raise EvidenceUnavailable(f"the undo data of block {self.height}")
        try:
            # Our own bytes, in C: a hundred times faster than the strict reader, on a way of many blocks.
            for name, key, old, _ in msgpack.unpackb(undo):
                if name in self._whole or (name in self._root_only and key == ROOT_KEY):
                    self.changed[Bucket(name), key] = old
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise StoreDamaged(self._at.block_hash, "undo data", str(error)) from error
        self._at = _Place.of(self._chain, self._at.previous)

    def jump(self, mark: Mark) -> None:
        """Go to a state that was passed before, told from the same tip."""
        self._at, self.changed = _Place(mark.block.hash, mark.block.encode()), dict(mark.changed)

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key`; ValueError for what this state does not keep track of."""
        # A history grows only: what an earlier one needs stays as it was.
        if not (
            bucket in self._whole
            or bucket is Bucket.HISTORY
            or (bucket in self._root_only and key == ROOT_KEY)
        ):
            raise ValueError(
                f"{bucket}/{key.hex()}: expected an entry that is kept track of, or the root of a tree"
            )
        return Altered(self._chain.reader, self.changed).get(bucket, key)


def sealed_header(chain: ChainReader, block_hash: bytes | None) -> SealedHeader:
    """Return a header of the active chain; raises StoreDamaged."""
    sealed = None if block_hash is None else chain.sealed_header(block_hash)
    if sealed is None:
        raise StoreDamaged(block_hash or b"", "header")
    return sealed
