"""Parses a node's checkpoint status, and derives from it which blocks an administrator should vote for.

The heights that are due follow from the chain alone, so all administrators choose the same ones. The module
also decides when an earlier vote for another branch can no longer reach a quorum.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol, Self, TypeVar

from .responses import BlockName, Fields

BLOCKS_BETWEEN: Final = 64
"""Blocks from one checkpoint to the next: ten minutes of the standard network."""

MARGIN_BLOCKS: Final = 6
"""Default depth below the tip at which a block is voted for, since a reorganisation is then unlikely."""


class _VotedBlock(Protocol):
    """The block that a vote is for."""

    @property
    def height(self) -> int: ...

    @property
    def hash(self) -> bytes: ...


_Vote = TypeVar("_Vote", bound=_VotedBlock)


@dataclass(frozen=True, slots=True, kw_only=True)
class EndorsedBlock:
    """A block of the node's chain, with the keys of the administrators who voted for it as a checkpoint."""

    height: int
    hash: bytes
    approvals: frozenset[bytes]

    @classmethod
    def of(cls, fields: Fields) -> Self:
        return cls(
            height=fields.number("height"),
            hash=fields.hash("hash"),
            approvals=frozenset(fields.hashes("approvals")),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoints:
    """The current checkpoint and the votes for later blocks, from `GET /v1/checkpoints`."""

    height: int
    """The height of the node's tip."""
    quorum: int
    in_force: BlockName | None
    administrators: frozenset[bytes]
    changes: tuple[int, ...]
    """The heights of the blocks that changed the set of administrators."""
    blocks: Mapping[int, EndorsedBlock]
    """The blocks that have votes, by height, from the highest down to the current checkpoint."""
    chain: Mapping[int, bytes]
    """The block hashes at the requested heights. Heights above the tip are omitted."""
    content: Mapping[str, Any]

    @classmethod
    def of(cls, value: object) -> Self:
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
        """Return the current administrators who voted for the block at `height`. Empty below the current checkpoint."""
        block = self.blocks.get(height)
        return frozenset() if block is None else block.approvals & self.administrators

    def lacking(self) -> list[tuple[EndorsedBlock, list[bytes]]]:
        """Return each block that only some administrators voted for, highest first, with the keys of the others."""
        found = [(block, sorted(self.administrators - block.approvals)) for block in self.blocks.values()]
        return [(block, keys) for block, keys in found if keys]

    def due(self, key: bytes, *, every: int, depth: int) -> tuple[int, ...]:
        """Return the heights that the administrator `key` should vote for now, in ascending order.

        These are the newest multiple of `every` that is `depth` blocks deep, and every block that changed the
        administrators. The outgoing administrators must sign such a block while they can, or the checkpoint
        chain would not lead to their successors.
        """
        deepest = self.height - depth
        wanted = {deepest - deepest % every, *self.changes}
        return tuple(
            height
            for height in sorted(wanted)
            if max(self.final_height, 1) <= height <= deepest and key not in self.approvals(height)
        )

    def next_due(self, *, every: int, depth: int) -> tuple[int, int]:
        """Return the next checkpoint height, a multiple of `every`, and the tip height at which to vote for it.

        A vote is due once the block is `depth` blocks below the tip.
        """
        height = max(self.height - depth, 0) // every * every + every
        return height, height + depth

    def find_contradiction(self, votes: Iterable[_Vote]) -> _Vote | None:
        """Return an earlier vote that voting on this chain would contradict, or None.

        `votes` is ordered from the highest block down, and :attr:`chain` must cover their heights. Apart from
        votes that can never reach a quorum, they are all for one chain, so the search ends at the first vote
        on this chain.
        """
        is_majority = 2 * self.quorum > len(self.administrators)
        for vote in votes:
            if is_majority and vote.height <= self.final_height:
                return None  # the vote is for this chain, or its block can never become final
            if self.chain.get(vote.height) == vote.hash:
                return None
            if not self._cannot_reach_quorum(vote):
                return vote
        return None

    def _cannot_reach_quorum(self, vote: _VotedBlock) -> bool:
        """Return whether `vote` is for a block of another branch that can never reach a quorum.

        Each administrator votes only once for each height. So no quorum is possible once too many of them
        have voted for this chain's block at that height.
        """
        is_off = self.chain.get(vote.height, vote.hash) != vote.hash
        return is_off and len(self.approvals(vote.height)) > len(self.administrators) - self.quorum
