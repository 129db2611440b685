"""Remembers which images of a batch had been registered before, since another batch can withdraw only those."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from threading import Lock
from typing import TYPE_CHECKING, Final

from ..bounded_dict import put_bounded
from ..index.chain_index import ChainReader, Place, RecordPlace

if TYPE_CHECKING:
    from .batch_cache import BatchCache

BATCHES_KEPT: Final = 4_096
"""Most batches that are remembered. Nearly all repeat no image, and then take about 200 bytes."""


class RepeatedImages:
    """A thread-safe cache. An answer follows from the batch's block and those before it, so it stays valid."""

    def __init__(self) -> None:
        self._found: dict[tuple[bytes | None, Place], Sequence[int]] = {}
        self._lock = Lock()

    def of(self, chain: ChainReader, batches: BatchCache, place: Place) -> Sequence[int]:
        """Return the positions of the images whose oldest registration is another. A pruned batch has none."""
        key = (chain.block_hash(place.height), place)
        if (found := self._found.get(key)) is None:
            opened = batches.open(chain, place)
            hashes = enumerate(() if opened is None else opened.records.pixel_hashes())
            found = array(
                "I",
                (
                    index
                    for index, digest in hashes
                    if chain.claims_of_pixels(digest, limit=1)
                    != (RecordPlace(place.height, place.index, index),)
                ),
            )
            with self._lock:
                put_bounded(self._found, key, found, BATCHES_KEPT)
        return found
