"""Counts the published sets that are whole on this node, and says why the others are not.

`node status`, `doctor` and the metrics show the result. Calls block, so make them in an executor.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from facechain.node.wire.messages import IMAGES

from .catalogue import PublishedSet
from .contents import SetContents, SetFacts

NAMED_MAX: Final = 20
"""Most incomplete sets that the status names."""


class Obstacle(StrEnum):
    """Why the last attempt left a set incomplete."""

    WAITING = "waiting"
    """The download is under way, or a peer did not answer in time."""
    NO_PEER = "no-peer"
    UNAVAILABLE = "unavailable"
    """The peers answered that they lack the files."""
    NO_ROOM = "no-room"
    OVERSIZED = "oversized"


class SetState(StrEnum):
    """Whether a set is whole on this node, or else why not. The most urgent reasons come first."""

    NO_ROOM = "no-room"
    OVERSIZED = "oversized"
    LOST = "lost"
    UNAVAILABLE = "unavailable"
    NO_PEER = "no-peer"
    WAITING = "waiting"
    PRUNED = "pruned"
    NOT_UPLOADED = "not-uploaded"
    """The set's files were not uploaded to the network.

    Either this node never had any of its images or attachments and no peer has one, or the author hosts the
    set elsewhere, in shards.
    """
    DISPUTED = "disputed"
    NOT_MIRRORED = "not-mirrored"
    WHOLE = "whole"


_NOT_EXPECTED: Final = {SetState.WHOLE, SetState.NOT_MIRRORED, SetState.DISPUTED, SetState.NOT_UPLOADED}


@dataclass(frozen=True, slots=True, kw_only=True)
class SetHolding:
    """One set in the node's status. Hashes are in hex."""

    id: str
    author: str
    state: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetHoldings:
    """The sets on the chain, apart from those that are withdrawn, erased, hidden or given up."""

    mirror: bool
    total: int
    whole: int
    incomplete: int
    """The number of sets that this node should have in full, but that lack files."""
    others: tuple[SetHolding, ...]
    """Some of the sets that are not whole: the most urgent first, and among those the newest."""

    @classmethod
    def of(cls, states: Iterable[tuple[PublishedSet, SetState]], *, mirror: bool) -> SetHoldings:
        """Summarise the sets, which are given newest first."""
        counts, named = Counter[SetState](), {state: list[SetHolding]() for state in SetState}
        for item, state in states:
            counts[state] += 1
            if state is not SetState.WHOLE and counts[state] <= NAMED_MAX:
                named[state].append(SetHolding(id=item.id.hex(), author=item.author.hex(), state=state.value))
        return cls(
            mirror=mirror,
            total=counts.total(),
            whole=counts[SetState.WHOLE],
            incomplete=sum(number for state, number in counts.items() if state not in _NOT_EXPECTED),
            others=tuple(item for items in named.values() for item in items)[:NAMED_MAX],
        )


@dataclass(slots=True, kw_only=True)
class FileCounts:
    """The result of comparing one set with the disk."""

    facts: SetFacts
    present: int = 0
    """The number of images and attachments that are here."""
    missing_images: int = 0
    missing_attached: int = 0
    lost: int = 0
    """How many of the missing files this node had as uploads."""
    cached: int = 0
    """The number of present images that are only in the cache, and not among the uploads."""
    is_given_up: bool = False
    has_shards: bool = False

    @property
    def needs_attempt(self) -> bool:
        """Whether the mirror has files to fetch, or files to move from the cache to the uploads."""
        if self.facts.is_kept:
            return bool(self.missing_images or self.missing_attached or self.cached)
        return self.lost > 0

    def state(self, obstacle: Obstacle) -> SetState | None:
        """Return the set's state, or None if the set is left out of the counts.

        `obstacle` is the result of the last attempt to complete the set.
        """
        if self.is_given_up and self.missing_attached:
            return None
        if not self.facts.batch.header.public and not self.present and not self.lost:
            return None  # most private batches have no files on any node
        return SetState.WHOLE if self._is_whole(obstacle) else self._why_not_whole(obstacle)

    def _why_not_whole(self, obstacle: Obstacle) -> SetState:
        facts = self.facts
        if obstacle in {Obstacle.NO_ROOM, Obstacle.OVERSIZED}:
            return SetState(obstacle)
        if self.lost:
            return SetState.LOST
        if not facts.is_kept:
            return SetState.DISPUTED if facts.is_mirrored else SetState.NOT_MIRRORED
        if facts.is_pruned:
            return SetState.PRUNED
        if self.has_shards:
            return SetState.NOT_UPLOADED
        if obstacle is Obstacle.UNAVAILABLE and not self.present and not facts.has_portraits:
            return SetState.NOT_UPLOADED
        return SetState(obstacle)

    def _is_whole(self, obstacle: Obstacle) -> bool:
        if self.missing_attached or self.lost or self.facts.lacks_parts or self.facts.is_pruned:
            return False
        if not self.missing_images:
            return True
        if not self.facts.has_portraits:
            return False
        # Any node regenerates portraits. If their author has uploaded files, however, a mirror must have those.
        was_never_uploaded = obstacle in {Obstacle.UNAVAILABLE, Obstacle.NO_PEER} and not self.present
        return was_never_uploaded or not self.facts.is_kept


def count_files(contents: SetContents, set_id: bytes) -> Iterator[FileCounts | None]:
    """Compare a set with the disk in short steps, yielding None after each step.

    The last value is the result. It is None too if `SetContents.facts` no longer finds the set.
    """
    if (facts := contents.facts(set_id)) is None:
        yield None
        return
    counts, uploads = (
        FileCounts(facts=facts, is_given_up=contents.is_given_up(set_id)),
        contents.folders.uploaded,
    )
    has_losses = bool(uploads.listed.lost_count or uploads.damaged.digests)
    has_losses |= uploads.listed.has_lost_attachments(set_id)
    for group in contents.groups(facts.batch):
        counts.lost += len(contents.lost_among(group))
        counts.present += 0 if group.is_recorded else group.present
        if group.batch == IMAGES:
            cached = len(contents.folders.fetched.among([file.digest for file in group.missing]))
            counts.cached += cached
            counts.present += cached
            counts.missing_images += len(group.missing) - cached
        else:
            counts.missing_attached += len(group.missing)
        is_decided = counts.missing_attached or (counts.missing_images and not facts.has_portraits)
        if is_decided and not facts.is_kept and not has_losses:
            break
        yield None
    counts.has_shards = facts.is_kept and contents.has_shards(facts.batch)
    yield counts
