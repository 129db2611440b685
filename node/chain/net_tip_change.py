"""Combines several consecutive changes of the tip into one `ChainUpdate`.

A block that was connected and then disconnected, or the reverse, cancels out. To limit memory, the bodies of
a long series of blocks are loaded from the store on demand (see `index.lazy_block`).
"""

from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.node.index.lazy_block import HeldBodies, ReadBlock

from .tip_change_types import ChainUpdate


@dataclass(slots=True)
class UpdateAccumulator:
    """Accumulates the blocks that were connected and disconnected over several changes of the tip."""

    read: InitVar[ReadBlock]
    """Loads a block from the store if its body is not kept in memory."""
    disconnected: dict[bytes, Block] = field(default_factory=dict)
    connected: dict[bytes, Block] = field(default_factory=dict)
    refused: list[tuple[bytes, ConsensusError]] = field(default_factory=list)
    _held: HeldBodies = field(init=False)

    def __post_init__(self, read: ReadBlock) -> None:
        self._held = HeldBodies(read)

    def __bool__(self) -> bool:
        """Return whether any connected or disconnected block is left, after opposite changes have cancelled out."""
        return bool(self.disconnected or self.connected)

    def add(self, disconnected: Sequence[Block], connected: Sequence[Block]) -> None:
        """Add one change of the tip. Its blocks may be in ascending or descending order of height."""
        for block in disconnected:
            if self.connected.pop(block.hash, None) is None:
                self.disconnected[block.hash] = self._held.hold(block)
        for block in connected:
            if self.disconnected.pop(block.hash, None) is None:
                self.connected[block.hash] = self._held.hold(block)

    def update(self) -> ChainUpdate:
        """Return the blocks that the accumulated changes disconnect and connect, each group by ascending height."""
        return ChainUpdate(
            disconnected=_by_height(self.disconnected),
            connected=_by_height(self.connected),
            refused=tuple(self.refused),
        )


def _by_height(blocks: dict[bytes, Block]) -> tuple[Block, ...]:
    return tuple(sorted(blocks.values(), key=lambda block: block.header.height))
