"""Defines the results of changing the tip, which `ActiveChain` produces and its subscribers read."""

from dataclasses import dataclass

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.consensus.chain import HeaderNode
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import Schedule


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
