"""Defines the results of changing the tip, which `ActiveChain` produces and its subscribers read, and combines them."""

from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.consensus.chain import HeaderNode
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import Schedule
from facechain.node.index.lazy_block import HeldBodies, ReadBlock


@dataclass(frozen=True, slots=True, kw_only=True)
class ChainUpdate:
    """The blocks that a change of the tip disconnected and connected, oldest first."""

    disconnected: tuple[Block, ...] = ()
    connected: tuple[Block, ...] = ()
    refused: tuple[tuple[bytes, ConsensusError], ...] = ()
    """Hashes of the blocks that turned out to be invalid, each with the rule that it broke."""

    @property
    def changed(self) -> bool:
        """Whether the tip moved."""
        return bool(self.connected or self.disconnected)


class InvalidBlock(Exception):
    """A block broke a rule while it was being connected, so the transaction was aborted."""

    def __init__(self, node: HeaderNode, error: ConsensusError) -> None:
        super().__init__(node.hash.hex(), error.code)
        self.node = node
        self.error = error


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecutedPlan:
    """What one store transaction did to the chain: the blocks it disconnected and connected, and the new tip.

    `ActiveChain.settle` uses it to bring the in-memory chain up to date.
    """

    target: HeaderNode
    disconnected: tuple[Block, ...]
    connected: tuple[Block, ...]
    checkpoint_height: int
    schedule: Schedule
    """The schedule of protocol versions at the new tip."""
    administrators: tuple[bytes, ...] = ()
    """The public keys of the network's administrators, as of the chain's new tip."""
    quorum: int | None = None
    """Number of administrators who must agree on a decision. None if it is still as set in the genesis file."""
    votes: tuple[Statement, ...] = ()
    """The administrators' votes to make a block final, from the blocks that just joined the active chain."""


@dataclass(slots=True)
class UpdateAccumulator:
    """Accumulates the blocks that were connected and disconnected over several changes of the tip.

    A block that was connected and then disconnected, or the reverse, cancels out. To limit memory, the bodies of a
    long series of blocks are loaded from the store on demand (see `index.lazy_block`).
    """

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
