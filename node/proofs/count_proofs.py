"""Proves how often images were withdrawn or attested, and reuses the proofs that many images share.

Nearly all images have neither count. A proof of absence depends only on the place where a key's path ends in the
state's tree, and a bulk audit asks about far more images than the tree has such places.
"""

from typing import Final

from facechain.consensus.base.encoding import pack
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.base.sparse_merkle import KEY_BITS
from facechain.consensus.state import attested_key, tree_key, withdrawn_key

from .evidence_collector import prove_value

PLACES_MAX: Final = 8_192
"""Most proofs of absence that are kept for one state. They take about 8 MB."""


class CountProofs:
    """The proofs of images' counts in the state after one block. Thread-safe."""

    def __init__(self) -> None:
        self._depths: tuple[int, ...] = ()
        self._absent: dict[tuple[int, int], tuple[bytes | None, list[object]]] = {}
        """{(depth, the path's bits up to there): (the tree key of the leaf at that place, the proof's fields)}"""

    def encoded(self, state: StateReader, batch: bytes, index: int, pixel_hash: bytes) -> bytes:
        """Return what `prove_counts` gives, encoded as the end of a proof file. `state` must always be the same."""
        keys = withdrawn_key(batch, index), attested_key(batch, index, pixel_hash)
        return pack([self._fields(state, key) for key in keys])

    def _fields(self, state: StateReader, key: bytes) -> list[object]:
        path = tree_key(key)
        bits = int.from_bytes(path)
        for depth in self._depths:
            known = self._absent.get((depth, bits >> (KEY_BITS - depth)))
            if known is not None and known[0] != path:
                return known[1]
        entry = prove_value(state, Bucket.STAGES, key)
        fields, terminal, depth = entry.values(), entry.proof.terminal, len(entry.proof.siblings)
        if entry.value is None and len(self._absent) < PLACES_MAX:
            self._absent[depth, bits >> (KEY_BITS - depth)] = (terminal and terminal[0], fields)
            self._depths = tuple({depth, *self._depths})
        return fields
