"""Finds the published sets on the chain, reading each block only once. Calls block, so make them in an executor."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from facechain.consensus.block import Block
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.consensus.withhold_or_erase_requests import Publication, is_unpublished
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import FileStates

BLOCKS_READ_MAX: Final = 64
"""Maximum number of new blocks that are read one by one.

If there are more, the index is used to find the blocks that contain batches.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedSet:
    """A batch whose files nodes may store, either unencrypted or encrypted."""

    id: bytes
    """The id of its first part."""
    author: bytes


class SetCatalogue:
    """Lists the sets that have been on the chain at any time since the node started. Not thread-safe."""

    def __init__(self, chain: ActiveChain) -> None:
        self._chain, self._states = chain, FileStates()
        self._read_up_to: tuple[int, bytes | None] = (0, None)
        self._read_blocks: set[bytes] = set()
        self._unpublishing: set[bytes] = set()
        """The ids of the known models whose batches give no files to nodes."""
        self.sets: dict[bytes, PublishedSet] = {}
        """By id, oldest first. A set stays here after a reorganisation has removed it from the chain."""

    def refresh(self) -> Iterator[list[PublishedSet]]:
        """Read the new blocks. Yield the sets of one block in each step."""
        with self._chain.snapshot() as chain:
            sealed = chain.sealed_header(chain.tip_hash())
            tip = (0 if sealed is None else sealed.height, chain.tip_hash())
            blocks = [(height, chain.block_hash(height)) for height in self._unread_heights(chain, tip[0])]
        for height, block in blocks:
            if block is None or block in self._read_blocks:
                continue
            with self._chain.snapshot() as chain:
                if chain.block_hash(height) != block:  # the next call reads the other branch
                    return
                found = list(self._sets_at(chain, height))
            if found:
                self._read_blocks.add(block)
            self.sets.update((item.id, item) for item in found)
            yield found
        self._read_up_to = tip

    def public_sets_in(self, block: Block) -> Iterator[PublishedSet]:
        """Yield the public sets that a new block begins. This reads no store, so it may run on the event loop."""
        for item in block.body.statements:
            if item.kind is Kind.STAGE and is_unpublished(Stage.decode(item.payload).details):
                self._unpublishing.add(item.id)
            batch = item.header.batch
            if batch and batch.public and not batch.part_index and batch.model not in self._unpublishing:
                yield PublishedSet(id=item.id, author=item.author)

    def _unread_heights(self, chain: ChainReader, tip: int) -> list[int]:
        height, block = self._read_up_to
        if block is None or chain.block_hash(height) != block:
            height = 0
        if tip - height <= BLOCKS_READ_MAX:
            return list(range(height + 1, tip + 1))
        return sorted({place.height for place in chain.batch_places() if place.height > height})

    def _sets_at(self, chain: ChainReader, height: int) -> Iterator[PublishedSet]:
        for place, batch, _ in chain.batches_at(height):
            if batch.part_index:
                continue
            if self._states.publication_at(chain, place) is Publication.UNPUBLISHED:
                self._unpublishing.add(batch.model)
            else:
                first, header = chain.header_at(place)
                yield PublishedSet(id=first, author=header.author)
