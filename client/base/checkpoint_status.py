"""Parses a node's response about checkpoints, the blocks that administrators have made final by their votes.

From that response, the module derives which blocks an administrator should vote for next. Those heights
depend only on the chain, so all administrators choose the same ones. It also decides whether an earlier vote
for another branch can still get enough votes to count.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Any, Final, Protocol, Self

from facechain.consensus.base.short_repr import short_repr

from .responses import BlockName, Fields

BLOCKS_BETWEEN: Final = 64
"""Default number of blocks from one checkpoint to the next: about ten minutes at the default block interval."""

MARGIN_BLOCKS: Final = 6
"""By default, administrators vote for a block once this many blocks follow it, so a reorganisation is unlikely."""

LOADED_BLOCKS_BETWEEN: Final = 4
"""While every block has registrations, administrators vote for each height that is a multiple of this."""

RETRY_BLOCKS: Final = (8, 16, 32)
"""Distances above a block with registrations at which administrators vote again, if it has not become final.

An administrator whose last vote was for a stale block can take part again only above that block's height.
"""


class _VotedBlock(Protocol):
    """The height and hash of a block that an administrator has voted to make final."""

    @property
    def height(self) -> int: ...

    @property
    def hash(self) -> bytes: ...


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
class MissingVotes:
    """A block that needs more votes before auditors can follow a change of administrators."""

    height: int
    administrators: frozenset[bytes]
    """The administrators from before the change who have not voted for the block."""
    needed: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Overdue:
    """The oldest registration that has waited too long for a checkpoint, by the node's rule."""

    height: int
    blocks: int
    """How many blocks follow it."""

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("overdue", value)
        return cls(height=fields.number("height"), blocks=fields.number("blocks"))


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkStatus:
    """How far the checkpoint chain leads an auditor who has only the genesis file."""

    height: int
    """The height of its last checkpoint; 0 if it has none."""
    count: int
    administrators: frozenset[bytes]
    """The administrators whom such an auditor knows at its end. `quorum` of them must vote to extend it."""
    quorum: int
    missing: tuple[MissingVotes, ...]

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("links", value)
        return cls(
            height=fields.number("height"),
            count=fields.number("count"),
            administrators=frozenset(fields.hashes("administrators")),
            quorum=fields.number("quorum"),
            missing=tuple(
                MissingVotes(
                    height=item.number("height"),
                    administrators=frozenset(item.hashes("administrators")),
                    needed=item.number("needed"),
                )
                for item in fields.objects("missing")
            ),
        )


@short_repr("in_force", "height", "quorum", "administrators")
@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoints:
    """The response of `GET /v1/checkpoints`: the current checkpoint, and the votes for later blocks.

    A checkpoint is a block that is final, because a quorum of administrators has voted for it.
    """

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
    """The node's block hash at each height that the client asked for. Heights above the tip are omitted."""
    content: Mapping[str, Any]
    links: LinkStatus | None = None
    """The state of the checkpoint chain that auditors follow."""
    registrations: frozenset[int] = frozenset()
    """The heights of the recent blocks above the checkpoint that register images."""
    other_votes: tuple[str, ...] = ()
    """Unverified votes, in hex, for blocks that are not on the node's chain."""
    overdue: Overdue | None = None
    """The oldest registration that has waited too long for a checkpoint. None if there is none."""
    removals: frozenset[int] = frozenset()
    """The heights of recent blocks above the checkpoint with a revocation, dispute, withdrawal or erasure."""
    disputes: Mapping[bytes, int] = field(default_factory=dict)
    """For each compromised key whose revocation is not final, the height of that revocation."""

    @classmethod
    def of(cls, value: object) -> Self:
        fields = Fields.of("checkpoints", value)
        blocks = [EndorsedBlock.of(item) for item in fields.objects("blocks")]
        disputes = fields.objects("disputes")
        return cls(
            height=fields.number("height"),
            quorum=fields.number("quorum"),
            in_force=None if fields.is_null("checkpoint") else BlockName.of(fields.content["checkpoint"]),
            administrators=frozenset(fields.hashes("administrators")),
            changes=fields.numbers("administrators_changed"),
            blocks={block.height: block for block in blocks},
            chain={item.number("height"): item.hash("hash") for item in fields.objects("chain")},
            content=fields.content,
            links=LinkStatus.of(fields.content["links"]) if "links" in fields.content else None,
            registrations=frozenset(fields.numbers("registrations")),
            other_votes=tuple(map(str, fields.items("other_votes"))),
            overdue=None if fields.is_null("overdue") else Overdue.of(fields.content["overdue"]),
            removals=frozenset(fields.numbers("removals")),
            disputes={item.hash("key"): item.number("height") for item in disputes},
        )

    @property
    def final_height(self) -> int:
        """The height of the newest checkpoint, up to which the chain is final; 0 if there is no checkpoint."""
        return 0 if self.in_force is None else self.in_force.height

    def approvals(self, height: int) -> frozenset[bytes]:
        """Return the current administrators who voted for the block at `height`.

        The result is empty for blocks below the current checkpoint.
        """
        block = self.blocks.get(height)
        return frozenset() if block is None else block.approvals & self.administrators

    def lacking(self) -> list[tuple[EndorsedBlock, list[bytes]]]:
        """Return the blocks that are still missing votes, highest first, each with the keys that have not voted."""
        found = [(block, sorted(self.administrators - block.approvals)) for block in self.blocks.values()]
        return [(block, keys) for block, keys in found if keys]

    def due(self, key: bytes, *, every: int, depth: int) -> tuple[int, ...]:
        """Return the block heights that the administrator `key` should now vote for as checkpoints, lowest first.

        Only blocks with at least `depth` blocks after them qualify. The newest such block whose height is a
        multiple of `every` is due, as is every qualifying block that changed the set of administrators. The
        outgoing administrators must sign that block while they can, because their signatures are how an
        auditor learns to trust their successors. A block below the newest checkpoint is due only if auditors
        still need this vote to follow such a change.

        The `registration_heights` and `removal_heights` among the last `BLOCKS_BETWEEN` blocks are due too.
        None of those is skipped, so that administrators on the same branch reach a quorum for the lowest
        height, even if the branch then goes stale.
        """
        deepest = self.height - depth
        urgent = (*self.registration_heights(), *self.removal_heights())
        recent = (height for height in urgent if height > deepest - BLOCKS_BETWEEN)
        wanted = {deepest - deepest % every, *self.changes, *recent}
        due = {
            height
            for height in wanted
            if height >= max(self.final_height, 1) and key not in self.approvals(height)
        }
        missing = () if self.links is None else self.links.missing
        due |= {item.height for item in missing if key in item.administrators}
        return tuple(sorted(height for height in due if height <= deepest))

    def registration_heights(self) -> list[int]:
        """Return the heights to vote for so that new registrations become final soon, lowest first.

        These are the last block in each run of blocks with registrations, and every fourth block within a
        run. Until the next registration, further heights follow at the offsets in `RETRY_BLOCKS`. On an idle
        chain, the list is empty.
        """
        ordered, heights = sorted(self.registrations), []
        for height, following in zip_longest(ordered, ordered[1:]):
            if following != height + 1 or height % LOADED_BLOCKS_BETWEEN == 0:
                heights.append(height)
            heights += (height + gap for gap in RETRY_BLOCKS if following is None or height + gap < following)
        return heights

    def removal_heights(self) -> list[int]:
        """Return the heights to vote for so that revocations, withdrawals and erasures become final soon.

        These never affect `registration_heights`, at which all witnesses must choose the same blocks to
        complete a quorum.
        """
        ordered = sorted(self.removals)
        return ordered + [last + gap for last in ordered[-1:] for gap in RETRY_BLOCKS]

    def is_overtaken(self, height: int) -> bool:
        """Return whether the votes on this chain prevent any other branch's block at `height` from becoming final.

        This is the case once too many administrators have voted for this chain at that height or above,
        because an administrator never votes at or below the height of one of its own votes for another
        branch.
        """
        voters = {key for at in self.blocks if at >= height for key in self.approvals(at)}
        return len(voters) > len(self.administrators) - self.quorum

    def next_due(self, *, every: int, depth: int) -> tuple[int, int]:
        """Return the next checkpoint height, a multiple of `every`, and the tip height at which to vote for it.

        A vote is due once the block is `depth` blocks below the tip.
        """
        height = max(self.height - depth, 0) // every * every + every
        return height, height + depth

    def find_contradiction[Vote: _VotedBlock](self, votes: Iterable[Vote]) -> Vote | None:
        """Return one of an administrator's earlier votes that conflicts with the node's chain, or None.

        A vote conflicts if it is for a block of another branch that could still become a checkpoint.

        `votes` is ordered from the highest block down. `self.chain` must contain the node's block hash at the
        height of each vote. The votes that can still reach a quorum are all for one branch, so the search
        ends at the first vote for the node's chain.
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
