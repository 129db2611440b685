"""Keeps received headers and blocks in memory until they are written to the store.

`ActiveChain` writes a block when it connects the block to the chain, or earlier if the waiting blocks use too
much memory.
"""

from collections.abc import Mapping

from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.chain import HeaderNode
from facechain.node.index.block_store import write_header, write_header_and_body
from facechain.node.store.interface import Writer
from facechain.node.store.schema import Table


class PendingBlocks:
    """Headers and blocks that are not in the store yet. Only the thread that changes the header tree may change them."""

    def __init__(self) -> None:
        self.headers: dict[bytes, bytes] = {}
        """The signed headers of blocks whose bodies have not arrived, by block hash.

        They are kept as bytes, because decoded objects would need more than twice the memory.
        """
        self.blocks: dict[bytes, Block] = {}
        self.body_bytes = 0
        """Total size of the bodies in `blocks`."""

    def add_header(self, sealed: SealedHeader) -> None:
        """Keep a header in memory while its body has not arrived."""
        self.headers[sealed.hash] = sealed.encode()

    def add_block(self, block: Block) -> None:
        """Keep a complete block in memory. It replaces the entry that had only its header."""
        self.headers.pop(block.hash, None)
        self.blocks[block.hash] = block
        self.body_bytes += block.body.byte_count()

    def drop(self, block_hash: bytes) -> None:
        """Remove the header or block with this hash, if present."""
        self.headers.pop(block_hash, None)
        block = self.blocks.pop(block_hash, None)
        if block is not None:
            self.body_bytes -= block.body.byte_count()

    def drop_blocks(self) -> None:
        """Discard the blocks held in memory. Call this after :meth:`write` has stored them and that is committed."""
        self.blocks.clear()
        self.body_bytes = 0

    def sealed_header(self, block_hash: bytes) -> SealedHeader | None:
        """Return the signed header of a block that is in memory but not yet on disk, or None if there is none."""
        block = self.blocks.get(block_hash)
        if block is not None:
            return block.sealed
        row = self.headers.get(block_hash)
        return None if row is None else SealedHeader.decode(row)

    def write(self, writer: Writer, nodes: Mapping[bytes, HeaderNode]) -> None:
        """Write all blocks that wait in memory to the store.

        If the header of one of their ancestors is only in memory, it is written too, because a header cannot
        be reloaded without its parent.
        """
        for block in self.blocks.values():
            write_header_and_body(writer, block)
            for node in nodes[block.hash].ancestors():
                row = self.headers.get(node.hash)
                if row is not None and writer.get(Table.HEADERS, node.hash) is None:
                    write_header(writer, SealedHeader.decode(row))
                elif node.linked:
                    break
