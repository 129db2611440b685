"""Limits the memory that a deep reorganisation uses, by leaving most block bodies on disk.

Code that needs every block loads those bodies one at a time. Code that only announces new data to subscribers
or peers skips them.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from facechain.consensus.block import Block, Body, SealedHeader

HELD_BODY_BYTES: Final = 32 * 2**20
"""Maximum number of bytes of bodies that one chain update keeps in memory. Further bodies are loaded on demand."""

ReadBlock = Callable[[bytes], Block]
"""A function that loads a block by hash, and raises StoreDamaged if it is missing."""


class StoredBlock(Block):
    """A block whose body is read from the store each time that it is asked for."""

    __slots__ = ("_read",)

    def __init__(self, sealed: SealedHeader, read: ReadBlock) -> None:
        object.__setattr__(self, "sealed", sealed)
        object.__setattr__(self, "_read", read)

    @property
    def body(self) -> Body:
        """The block's body, loaded from the store on each access."""
        read: ReadBlock = object.__getattribute__(self, "_read")
        return read(self.hash).body


class HeldBodies:
    """Limits the memory that block bodies take up during one change of the tip.

    The first 32 MiB of bodies stay in memory. Later ones are read from the store when they are needed.
    """

    def __init__(self, read: ReadBlock) -> None:
        self._read = read
        self._held = 0

    def hold(self, block: Block) -> Block:
        """Return `block` if its body still fits the memory limit, or else a stand-in that reads it from the store."""
        if isinstance(block, StoredBlock):
            return block
        size = block.body.byte_count()
        if self._held + size > HELD_BODY_BYTES:
            return StoredBlock(block.sealed, self._read)
        self._held += size
        return block


def blocks_in_memory(blocks: Iterable[Block]) -> Iterator[Block]:
    """Yield the blocks whose bodies are in memory, and skip those that would have to be read from the store."""
    return (block for block in blocks if not isinstance(block, StoredBlock))
