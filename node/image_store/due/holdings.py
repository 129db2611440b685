"""Counts the published sets that are whole on this node, and says why the others are not.

`node status`, `doctor` and the metrics show the result. Calls block, so make them in an executor.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from itertools import islice
from typing import Final

from facechain.media.dataset.attachments import AttachmentKind
from facechain.node.image_store.storage.upload_list import ATTACHING_MAX, SetNote
from facechain.node.wire.messages import IMAGES

from .contents import FileGroup, SetContents, SetFacts
from .file_rule import Holding

FILES_PER_STEP: Final = 32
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
    HIDDEN = "hidden"
    NOT_UPLOADED = "not-uploaded"
    DISPUTED = "disputed"
    NOT_MIRRORED = "not-mirrored"
    WHOLE = "whole"


_NOT_EXPECTED: Final = {
    SetState.WHOLE,
    SetState.NOT_MIRRORED,
    SetState.DISPUTED,
    SetState.NOT_UPLOADED,
    SetState.HIDDEN,
}
_SEEN: Final = (Holding.HERE, Holding.LOST)
_UNSEEN: Final = (Holding.NOT_ARRIVED, Holding.NEVER_UPLOADED, Holding.NOT_WANTED)


@dataclass(frozen=True, slots=True, kw_only=True)
class SetHolding:
    """One set in the node's status. Hashes are in hex."""

    id: str
    author: str
    state: str
    never_uploaded: bool = False
    """Whether no node was given more than the file list, so that a repair must upload nothing else."""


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
    def of(cls, states: Iterable[tuple[SetFacts, SetState]], *, mirror: bool) -> SetHoldings:
        """Summarise the sets, which are given newest first."""
        counts, named = Counter[SetState](), {state: list[SetHolding]() for state in SetState}
        for facts, state in states:
            counts[state] += 1
            if state is not SetState.WHOLE and counts[state] <= NAMED_MAX:
                named[state].append(
                    SetHolding(
                        id=facts.batch.id.hex(),
                        author=facts.batch.author.hex(),
                        state=state.value,
                        never_uploaded=facts.is_never_uploaded,
                    )
                )
        intended = _NOT_EXPECTED if mirror else {*_NOT_EXPECTED, SetState.PRUNED}
        return cls(
            mirror=mirror,
            total=counts.total(),
            whole=counts[SetState.WHOLE],
            incomplete=sum(number for state, number in counts.items() if state not in intended),
            others=tuple(item for items in named.values() for item in items)[:NAMED_MAX],
        )


@dataclass(slots=True, kw_only=True)
class FileCounts:
    """The states in which the files of one set are."""

    facts: SetFacts
    obstacle: Obstacle
    """The result of the last attempt to complete the set."""
    is_given_up: bool
    is_own: bool = False
    """Whether the author publishes through this node: the key is here, or has uploaded attached files."""
    images: set[Holding] = field(default_factory=set)
    attached: set[Holding] = field(default_factory=set)
    lacks_recorded: bool = False
    """Whether the node has never had the file list, the labels or the model, although they were uploaded."""
    needs_attempt: bool = False
    missing: int = 0
    """The number of published images that have not arrived or are lost, without those of an older set."""
    unavailable: list[bytes] = field(default_factory=list)
    """Those of the `missing` images that no peer had."""
    sought: Counter[int] = field(default_factory=Counter)
    """The number of images that the cache should ask for, by the height of their block."""
    is_at_no_peer: bool = False

    @property
    def has_lost_attached(self) -> bool:
        """After a restore, the list of uploads is as old as the backup, so an own author's files count too."""
        return Holding.LOST in self.attached or (self.is_own and self.lacks_recorded)

    @property
    def has_unseen_files(self) -> bool:
        """Attached files count on a mirror, and on a node that was given one of them, such as the file list."""
        takes_attached = self.facts.is_kept or not self.attached.isdisjoint(_SEEN)
        wanted = self.images | self.attached if takes_attached else self.images
        return not wanted.isdisjoint(_UNSEEN)

    def state(self) -> SetState | None:
        """Return the set's state, or None if the set is left out of the counts."""
        facts, found = self.facts, self.images | self.attached
        if self.is_given_up and Holding.NOT_WANTED in self.attached:
            return None
        if self.images == {Holding.ERASED} and Holding.LOST not in found:
            return None
        if not facts.batch.header.public and found.isdisjoint(_SEEN):
            return None  # most private batches have no files on any node
        if facts.has_portraits:  # any node regenerates them
            found = self.attached | (self.images - {Holding.NEVER_UPLOADED, Holding.NOT_WANTED})
        is_short = facts.lacks_parts or not found.isdisjoint(_UNSEEN)
        lacks_room = self.needs_attempt and self.obstacle in {Obstacle.NO_ROOM, Obstacle.OVERSIZED}
        reasons = (
            (lacks_room and (is_short or Holding.LOST in found), SetState(self.obstacle)),
            (Holding.LOST in found or self.has_lost_attached, SetState.LOST),
            (facts.is_pruned, SetState.PRUNED),
            (facts.is_kept and (facts.lacks_parts or Holding.NOT_ARRIVED in found), SetState(self.obstacle)),
            (Holding.HIDDEN in found, SetState.HIDDEN),
            (Holding.NEVER_UPLOADED in found and (facts.is_kept or self.is_own), SetState.NOT_UPLOADED),
            (is_short, SetState.DISPUTED if facts.is_mirrored else SetState.NOT_MIRRORED),
        )
        return next((state for applies, state in reasons if applies), SetState.WHOLE)


@dataclass(slots=True, kw_only=True)
class SetCount:
    """One count of all sets.

    The chain does not say whether a set's files were uploaded. They count as never uploaded if this node has
    never had one of them, and has no reason to wait for a peer. The file list is no sign of an upload, and neither
    is a file that came with another set, such as a licence or an earlier version's image.
    """

    contents: SetContents
    obstacle: Callable[[bytes], Obstacle]
    unavailable: Container[bytes]
    """The images that no peer had."""
    has_peers: bool
    sets: dict[bytes, FileCounts] = field(default_factory=dict)

    def run(self, ids: Iterable[bytes]) -> Iterator[bool]:
        """Fill `sets`, and save what backups and the next start must know. Yields True after each short step."""
        contents, listed = self.contents, self.contents.folders.uploaded.listed
        for set_id in ids:
            yield from self._count(set_id)
        mirrored = listed.mirrored_batches()
        with contents.rule() as rule:
            dropped = set(filter(rule.is_dropped, mirrored))
        listed.replace_noted(SetNote.DROPPED, dropped)
        submitted = self.sets.keys() & set(listed.attaching_batches()) - mirrored
        uploaders = (self.sets[set_id].facts for set_id in submitted)
        authors = contents.folders.own_keys() | {
            facts.batch.author for facts in uploaders if not facts.is_mirrored
        }
        bare = yield from self._without_uploads()
        denied = {set_id for set_id in bare if self.sets[set_id].is_at_no_peer}
        denied |= bare & listed.noted(SetNote.AT_NO_PEER)
        listed.replace_noted(SetNote.AT_NO_PEER, denied)
        never = denied | (bare & submitted)
        never |= {set_id for set_id in bare if not self._awaits_peers(self.sets[set_id], authors)}
        changed, contents.never_uploaded = never ^ contents.never_uploaded, never
        for set_id in changed & self.sets.keys():
            yield from self._count(set_id)
        for counts in self.sets.values():
            counts.is_own = counts.facts.batch.author in authors

    def _awaits_peers(self, counts: FileCounts, own_authors: set[bytes]) -> bool:
        facts = counts.facts
        is_own = facts.batch.author in own_authors
        if self.contents.has_shards(facts.batch):
            return False
        if facts.is_kept:
            return counts.obstacle is not Obstacle.NO_PEER or not (is_own or facts.has_portraits)
        if is_own and not facts.batch.recorded:  # otherwise a restore may have lost its list or labels
            return False
        return self.has_peers

    def _without_uploads(self) -> Generator[bool, None, set[bytes]]:
        """Return the sets of which this node has seen no sign of an upload."""
        shared: dict[bytes, set[frozenset[bytes]]] = {}
        known = self.contents.folders.uploaded.listed.noted(SetNote.AT_NO_PEER)
        for set_id, counts in self.sets.items():
            if not counts.has_unseen_files and not self._has_lost_bare_list(counts):
                continue
            shared[set_id] = set()
            # A shared licence may outlive the set that it came with. A late upload would begin with the images.
            only_images = set_id in known and not counts.images.isdisjoint(_UNSEEN)
            for owners in self._owners_of_seen_files(counts, only_images=only_images):
                if frozenset((set_id,)) in owners:
                    del shared[set_id]
                    break
                shared[set_id] |= owners
                yield True
        short = {set_id for set_id in shared if self.sets[set_id].has_unseen_files}
        # If only such sets have a file, one of them was uploaded, and it may be any.
        return {
            set_id
            for set_id, owners in shared.items()
            if not any(some - {set_id} <= short for some in owners)
        }

    def _has_lost_bare_list(self, counts: FileCounts) -> bool:
        """Return whether a set's file list came without attachments and is lost, so that it may name unseen ones."""
        batch, listed = counts.facts.batch, self.contents.folders.uploaded.listed
        if Holding.LOST not in counts.attached or AttachmentKind.FILE_LIST not in batch.recorded:
            return False
        return list(islice(listed.attachments_of(batch.id), 2)) == [
            batch.recorded[AttachmentKind.FILE_LIST].digest
        ]

    def _owners_of_seen_files(
        self, counts: FileCounts, *, only_images: bool
    ) -> Iterator[set[frozenset[bytes]]]:
        """For each file that is here or lost, find the sets that have it. Yield the results for a few files at a time."""
        batch, listed = counts.facts.batch, self.contents.folders.uploaded.listed
        if (counts.images | counts.attached).isdisjoint(_SEEN) or self.contents.has_shards(batch):
            return
        for group in self.contents.groups(counts.facts):
            seen = [] if only_images and group.batch != IMAGES else group.having(*_SEEN)
            if group.is_recorded:
                seen = [digest for digest in seen if batch.kind_of(digest) is not AttachmentKind.FILE_LIST]
            for start in range(0, len(seen) + 1, FILES_PER_STEP):
                with self.contents.rule() as rule:
                    find = (
                        rule.sets_registering
                        if group.batch == IMAGES
                        else partial(listed.batches_attaching, with_lost=True)
                    )
                    owners = {
                        frozenset((batch.id, *find(digest)))
                        for digest in seen[start : start + FILES_PER_STEP]
                    }
                # The look-up of an attachment is cut short, so it may have left out the set that brought the file.
                yield {some for some in owners if group.batch == IMAGES or len(some) < ATTACHING_MAX}

    def _count(self, set_id: bytes) -> Iterator[bool]:
        yield True
        if (facts := self.contents.facts(set_id)) is None:
            return
        counts = FileCounts(
            facts=facts, obstacle=self.obstacle(set_id), is_given_up=self.contents.is_given_up(set_id)
        )
        counts.is_at_no_peer = facts.is_kept and counts.obstacle is Obstacle.UNAVAILABLE
        self.sets[set_id], uploads = counts, self.contents.folders.uploaded
        is_of_interest = (
            facts.batch.header.public or facts.is_kept or uploads.listed.lost_count or uploads.damaged.digests
        )
        for group in self.contents.groups(facts):
            counts.needs_attempt |= bool(group.sought(facts))
            (counts.images if group.batch == IMAGES else counts.attached).update(group.states.values())
            if group.is_recorded and not counts.is_given_up:
                unseen = group.having(Holding.NOT_ARRIVED, Holding.NOT_WANTED)
                counts.lacks_recorded = any(
                    uploads.listed.is_attachment_lost(set_id, item) is None for item in unseen
                )
            if group.batch == IMAGES and facts.batch.header.public:
                self._count_images(counts, group)
            if counts.has_unseen_files and not is_of_interest:
                return
            yield True

    def _count_images(self, counts: FileCounts, group: FileGroup) -> None:
        missing = [digest for digest in group.having(Holding.LOST) if digest not in group.cached]
        if not counts.facts.has_portraits:
            missing += group.having(Holding.NOT_ARRIVED)
            counts.sought[group.height] += len(group.having(Holding.NEVER_UPLOADED))
        if not counts.facts.is_kept:
            counts.is_at_no_peer |= any(digest in self.unavailable for digest in group.having(*_UNSEEN))
        counts.sought[group.height] += len(missing)
        missing = self.contents.first_published_by(counts.facts.batch, missing)
        counts.missing += len(missing)
        counts.unavailable += (digest for digest in missing if digest in self.unavailable)
