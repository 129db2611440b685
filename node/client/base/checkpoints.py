"""What a node says of checkpoints, and what an administrator concludes from it.

Owns which blocks are due and when a vote for another branch can no longer count. Every administrator comes to the same
heights, since they follow from the chain alone.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol, Self, TypeVar

from .answers import BlockName, Fields

BLOCKS_BETWEEN: Final = 64
"""Blocks from one checkpoint to the next: ten minutes of the standard network."""

MARGIN_BLOCKS: Final = 6
"""The block this far below the tip is deep enough: it is unlikely to go."""


class _Block(Protocol):
    """The block that a vote is for."""

    @property
    def height(self) -> int: ...

    @property
    def hash(self) -> bytes: ...


_Vote = TypeVar("_Vote", bound=_Block)


@dataclass(frozen=True, slots=True, kw_only=True)
class EndorsedBlock:
    """A block of the node's chain that administrators vouched for."""

    height: int
    hash: bytes
    approvals: frozenset[bytes]

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        return cls(
            height=fields.number("height"),
            hash=fields.hash("hash"),
            approvals=frozenset(fields.hashes("approvals")),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoints:
    """GET /v1/checkpoints."""

    height: int
    """Of the tip."""
    quorum: int
    in_force: BlockName | None
    administrators: frozenset[bytes]
    changes: tuple[int, ...]
    """Heights of the blocks that changed who is an administrator."""
    blocks: Mapping[int, EndorsedBlock]
    """From the one in force on, highest first."""
    chain: Mapping[int, bytes]
    """Hashes of the blocks that were asked for, by height; none above the tip."""
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
        """Read an answer."""
        fields = Fields.of("checkpoints", value)
        blocks = [EndorsedBlock.of(item) for item in fields.objects("blocks")]
        return cls(
            height=fields.number("height"),
            quorum=fields.number("quorum"),
            in_force=None if fields.is_null("checkpoint") else BlockName.of(fields.content["checkpoint"]),
            administrators=frozenset(fields.hashes("administrators")),
            changes=fields.numbers("administrators_changed"),
            blocks={block.height: block for block in blocks},
            chain={item.number("height"): item.hash("hash") for item in fields.objects("chain")},
            content=fields.content,
        )

    @property
    def final_height(self) -> int:
        """Height of the checkpoint in force, 0 without one."""
        return 0 if self.in_force is None else self.in_force.height

    def approvals(self, height: int) -> frozenset[bytes]:
        """Return the administrators that vouched for this chain's block at a height; of a recent one only."""
        block = self.blocks.get(height)
        return frozenset() if block is None else block.approvals & self.administrators

    def lacking(self) -> list[tuple[EndorsedBlock, list[bytes]]]:
        """Return each block that only some administrators voted for, highest first, with the keys of the others."""
        found = [(block, sorted(self.administrators - block.approvals)) for block in self.blocks.values()]
        return [(block, keys) for block, keys in found if keys]

    def due(self, key: bytes, *, every: int, depth: int) -> tuple[int, ...]:
        """Return the heights that `key` should vouch for now, ascending.

        That is the newest multiple of `every`, and every block that changed the administrators: those before the
        change must vouch for it while they can, or nothing leads from them to their successors.
        """
        deepest = self.height - depth
        wanted = {deepest - deepest % every, *self.changes}
        return tuple(
            height
            for height in sorted(wanted)
            if max(self.final_height, 1) <= height <= deepest and key not in self.approvals(height)
        )

    def next_due(self, *, every: int, depth: int) -> tuple[int, int]:
        """Return the next multiple of `every` to vouch for, and the tip's height at which it is deep enough."""
        height = max(self.height - depth, 0) // every * every + every
        return height, height + depth

    def find_contradiction(self, votes: Iterable[_Vote]) -> _Vote | None:
        """Return a vote that a vote for a block of this chain would contradict; None when there is none.

        `votes` begin with the highest block's; their heights were asked for in :attr:`chain`. They are all for one
        chain, but for those that came to nothing, so the first one on this chain answers for the others.
        """
        is_majority = 2 * self.quorum > len(self.administrators)
        for vote in votes:
            if is_majority and vote.height <= self.final_height:
                return None  # on this chain, or never to be final beside it
            if self.chain.get(vote.height) == vote.hash:
                return None
            if not self._came_to_nothing(vote):
                return vote
        return None

    def _came_to_nothing(self, vote: _Block) -> bool:
        """Tell whether a vote for another chain's block can never be part of a quorum.

        Each administrator vouches for one block at a height, and here more of them chose this chain's than a quorum can
        do without.
        """
        is_off = self.chain.get(vote.height, vote.hash) != vote.hash
        return is_off and len(self.approvals(vote.height)) > len(self.administrators) - self.quorum
