"""Counts the published sets that are whole on this node, and says why the others are not.

`SetCount` counts some or all sets. Its calls block, so make them in an executor. `SetTally` keeps the latest count
of each set. `node status`, `doctor` and the metrics show its summary.
"""

from collections import Counter
from collections.abc import Callable, Collection, Container, Generator, Iterator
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
    NOT_COUNTED = "not-counted"
    HIDDEN = "hidden"
    NOT_UPLOADED = "not-uploaded"
    DISPUTED = "disputed"
    NOT_MIRRORED = "not-mirrored"
    WHOLE = "whole"


_NOT_EXPECTED: Final = {
    SetState.WHOLE,
    SetState.NOT_COUNTED,
    SetState.NOT_MIRRORED,
    SetState.DISPUTED,
    SetState.NOT_UPLOADED,
    SetState.HIDDEN,
}
_SEEN: Final = (Holding.HERE, Holding.LOST)
_UNSEEN: Final = (Holding.NOT_ARRIVED, Holding.NOT_WANTED)


@dataclass(frozen=True, slots=True, kw_only=True)
class SetHolding:
    """One set in the node's status. Hashes are in hex."""

    id: str
    author: str
    state: str
    never_uploaded: bool = False
    """Whether no node was given more than the file list, so that a repair must upload nothing else."""
    has_file_list: bool | None = None
    """Whether the set was registered with a file list. None until the set has been counted."""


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


@dataclass(slots=True, kw_only=True)
class FileCounts:
    """The states in which the files of one set are."""

    facts: SetFacts
    obstacle: Obstacle
    """The result of the last attempt to complete the set."""
    is_given_up: bool
    is_submitted: bool
    """Whether its author has uploaded attached files to this node."""
    images: set[Holding] = field(default_factory=set)
    attached: set[Holding] = field(default_factory=set)
    unseen_recorded: set[AttachmentKind] = field(default_factory=set)
    """Which of the file list, the labels and the model this node has never had."""
    needs_attempt: bool = False
    absent: Counter[Holding] = field(default_factory=Counter)
    """The numbers of published images that have not arrived or are lost, without those of an older set."""
    not_at_peers: dict[bytes, Holding] = field(default_factory=dict)
    """Those of the `absent` images that no peer had."""
    sought: Counter[int] = field(default_factory=Counter)
    """The number of images that the cache should ask for, by the height of their block."""
    is_at_no_peer: bool = False
    shared_with: set[frozenset[bytes]] | None = None
    """The groups of other sets that have this set's stored files too. None if the set has certainly been uploaded."""
    is_own: bool = False
    """Whether the author publishes through this node: the key is here, or has uploaded attached files."""
    is_elsewhere: bool = False
    """Whether that author has submitted this set through another node."""
    is_never_uploaded: bool = False
    """Whether no node was given more than the file list, which `--no-objects` uploads."""

    @property
    def _missing_states(self) -> tuple[Holding, ...]:
        return (Holding.LOST,) if self.is_never_uploaded else (Holding.LOST, Holding.NOT_ARRIVED)

    @property
    def missing(self) -> int:
        """The number of `absent` images that were uploaded to some node."""
        return sum(self.absent[state] for state in self._missing_states)

    @property
    def unavailable(self) -> list[bytes]:
        """Those of the `missing` images that no peer had."""
        return [digest for digest, state in self.not_at_peers.items() if state in self._missing_states]

    @property
    def lacks_recorded(self) -> bool:
        """Whether the node has never had the file list, the labels or the model, although they were uploaded."""
        if self.is_never_uploaded:
            return AttachmentKind.FILE_LIST in self.unseen_recorded
        return bool(self.unseen_recorded)

    @property
    def has_lost_attached(self) -> bool:
        """After a restore, the list of uploads is as old as the backup, so an own author's files count too."""
        return Holding.LOST in self.attached or (
            self.is_own and self.lacks_recorded and not self.is_elsewhere
        )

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
        is_fetched = facts.is_kept and not self.is_never_uploaded
        if facts.has_portraits:  # any node regenerates them
            found = self.attached | self.images.difference((Holding.NOT_WANTED,) if is_fetched else _UNSEEN)
        is_short = facts.lacks_parts or not found.isdisjoint(_UNSEEN)
        is_awaited = facts.lacks_parts or self.lacks_recorded or (is_fetched and Holding.NOT_ARRIVED in found)
        is_kept_back = self.is_never_uploaded and Holding.NOT_ARRIVED in found
        lacks_room = self.needs_attempt and self.obstacle in {Obstacle.NO_ROOM, Obstacle.OVERSIZED}
        reasons = (
            (lacks_room and (is_short or Holding.LOST in found), SetState(self.obstacle)),
            (Holding.LOST in found or self.has_lost_attached, SetState.LOST),
            (facts.is_pruned, SetState.PRUNED),
            (facts.is_kept and is_awaited, SetState(self.obstacle)),
            (Holding.HIDDEN in found, SetState.HIDDEN),
            (is_kept_back and (facts.is_kept or self.is_own), SetState.NOT_UPLOADED),
            (is_short, SetState.DISPUTED if facts.is_mirrored else SetState.NOT_MIRRORED),
        )
        return next((state for applies, state in reasons if applies), SetState.WHOLE)


class SetTally:
    """The latest count of each set. Adding a count and summarising take no longer if more sets are whole."""

    def __init__(self) -> None:
        self.counts: dict[bytes, FileCounts] = {}
        self.not_whole: dict[bytes, SetState | None] = {}
        self.expected: dict[bytes, bytes] = {}
        """The authors of the sets that are on the chain and not counted yet, by id."""
        self.uploaders = Counter[bytes]()
        """For each author, the number of its sets that were submitted through this node."""
        self.rounds: dict[bytes, int] = {}
        """For each set that was counted, even if it is gone, the number of the round that did so."""

    def update(self, ids: Collection[bytes], found: dict[bytes, FileCounts], number: int) -> None:
        """Take the results of the round with this `number`, unless one that began later has counted a set already."""
        for set_id in ids:
            self.expected.pop(set_id, None)
            if self.rounds.get(set_id, number) > number:
                continue
            self.rounds[set_id] = number
            self.not_whole.pop(set_id, None)
            if (before := self.counts.pop(set_id, None)) is not None:
                self.uploaders[before.facts.batch.author] -= _is_uploader(before)
            if (counts := found.get(set_id)) is not None:
                self.counts[set_id] = counts
                self.uploaders[counts.facts.batch.author] += _is_uploader(counts)
                if (state := counts.state()) is not SetState.WHOLE:
                    self.not_whole[set_id] = state

    def lacking(self) -> list[FileCounts]:
        """Return the counts of the sets that are not whole, newest first."""
        found = map(self.counts.__getitem__, self.not_whole)
        return sorted(found, key=lambda counts: counts.facts.place, reverse=True)

    def summary(self, *, mirror: bool) -> SetHoldings:
        """Return what the node's status says about its sets."""
        by_state = {state: list[tuple[bytes, bytes]]() for state in SetState}
        by_state[SetState.NOT_COUNTED] += reversed(self.expected.items())
        for counts in self.lacking():
            batch = counts.facts.batch
            if (state := self.not_whole[batch.id]) is not None:
                by_state[state].append((batch.id, batch.author))
        named = (
            self._holding(set_id, author, state)
            for state, sets in by_state.items()
            for set_id, author in sets
        )
        whole = len(self.counts) - len(self.not_whole)
        intended = _NOT_EXPECTED if mirror else {*_NOT_EXPECTED, SetState.PRUNED}
        return SetHoldings(
            mirror=mirror,
            total=whole + sum(map(len, by_state.values())),
            whole=whole,
            incomplete=sum(len(sets) for state, sets in by_state.items() if state not in intended),
            others=tuple(islice(named, NAMED_MAX)),
        )

    def was_uploaded(self, set_id: bytes) -> bool | None:
        """Return whether any node was given a set's files, even if they are lost now. None if that is not known."""
        if (counts := self.counts.get(set_id)) is None:
            return None
        if counts.is_never_uploaded:
            return False
        return True if self.not_whole.get(set_id, SetState.WHOLE) in {SetState.WHOLE, SetState.LOST} else None

    def _holding(self, set_id: bytes, author: bytes, state: SetState) -> SetHolding:
        counts = None if state is SetState.NOT_COUNTED else self.counts[set_id]
        return SetHolding(
            id=set_id.hex(),
            author=author.hex(),
            state=state.value,
            never_uploaded=counts is not None and counts.is_never_uploaded,
            has_file_list=None if counts is None else AttachmentKind.FILE_LIST in counts.facts.batch.recorded,
        )


def _is_uploader(counts: FileCounts) -> bool:
    return counts.is_submitted and not counts.facts.is_mirrored


@dataclass(slots=True, kw_only=True)
class SetCount:
    """One round of counting, which reads each of its sets once.

    The chain does not say whether a set's files were uploaded. They count as never uploaded if this node has
    never had one of them, and has no reason to wait for a peer. The file list is no sign of an upload, and neither
    is a file that came with another set, such as a licence or an earlier version's image.
    """

    contents: SetContents
    obstacle: Callable[[bytes], Obstacle]
    unavailable: Container[bytes]
    """The images that no peer had."""
    has_peers: bool
    earlier: SetTally
    """What is known of the sets that this round does not count."""
    first_new_height: int | None = None
    """From this block on, the list of uploads is known to be complete, because no restore can have set it back."""
    known_elsewhere: Container[bytes] = ()
    """The sets that an earlier round found to have been submitted through another node."""
    sets: dict[bytes, FileCounts] = field(default_factory=dict)

    def run(self, ids: Collection[bytes]) -> Iterator[bool]:
        """Fill `sets`, and save what the next start must know. Yields True after each short step.

        1. Compare each set with the storage, and find the sets with which it shares its stored files.
        2. Decide from all those results which sets were never uploaded, and which went to another node.
        """
        listed = self.contents.folders.uploaded.listed
        at_no_peer = listed.noted(SetNote.AT_NO_PEER)
        for set_id in ids:
            if (counts := (yield from self._count(set_id))) is not None:
                counts.shared_with = yield from self._sharing(counts, is_at_no_peer=set_id in at_no_peer)
                self.sets[set_id] = counts
        own = self.contents.folders.own_keys()
        own.update(counts.facts.batch.author for counts in self.sets.values() if _is_uploader(counts))
        denied = set[bytes]()
        for set_id, counts in self.sets.items():
            author = counts.facts.batch.author
            counts.is_own = author in own or self.earlier.uploaders[author] > 0
            if not self._shows_no_upload(counts):
                continue
            if counts.is_at_no_peer or set_id in at_no_peer:
                denied.add(set_id)
            counts.is_never_uploaded = (
                set_id in denied or counts.is_submitted or not self._awaits_peers(counts)
            )
        listed.replace_noted(SetNote.AT_NO_PEER, listed.noted(SetNote.AT_NO_PEER).difference(ids) | denied)
        for counts in self.sets.values():
            counts.is_elsewhere = self._went_elsewhere(counts)

    def _went_elsewhere(self, counts: FileCounts) -> bool:
        """Return whether an own author's file list or labels have certainly never been on this node.

        The node knows that only for sets that arrived since it started. An older set looks the same as one
        whose files were lost in a restore.
        """
        if not counts.is_own or not counts.lacks_recorded or counts.is_submitted:
            return False
        if counts.facts.batch.id in self.known_elsewhere:
            return True
        is_new = self.first_new_height is not None and counts.facts.place.height >= self.first_new_height
        return is_new and self.has_peers

    def _awaits_peers(self, counts: FileCounts) -> bool:
        facts, is_own = counts.facts, counts.is_own
        if self.contents.has_shards(facts.batch):
            return False
        if facts.is_kept:
            return counts.obstacle is not Obstacle.NO_PEER or not (is_own or facts.has_portraits)
        if is_own and not facts.batch.recorded:  # otherwise a restore may have lost its list or labels
            return False
        return self.has_peers

    def _sharing(
        self, counts: FileCounts, *, is_at_no_peer: bool
    ) -> Generator[bool, None, set[frozenset[bytes]] | None]:
        """Return `FileCounts.shared_with`. A file that only this set has proves an upload."""
        if not counts.has_unseen_files and not self._has_lost_bare_list(counts):
            return None
        # A shared licence may outlive the set that it came with. A late upload would begin with the images.
        only_images, found = is_at_no_peer and not counts.images.isdisjoint(_UNSEEN), set[frozenset[bytes]]()
        for owners in self._owners_of_seen_files(counts, only_images=only_images):
            found.update(some - {counts.facts.batch.id} for some in owners)
            if frozenset() in found:
                return None
            yield True
        return found

    def _shows_no_upload(self, counts: FileCounts) -> bool:
        """Return whether each of a set's stored files can have come with another set.

        If only sets without a file of their own have a file, one of them was uploaded, and it may be any.
        """

        def has_no_own_file(set_id: bytes) -> bool:
            other = self.sets.get(set_id) or self.earlier.counts.get(set_id)
            return other is not None and other.shared_with is not None and other.has_unseen_files

        if counts.shared_with is None:
            return False
        return not any(all(map(has_no_own_file, others)) for others in counts.shared_with)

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

    def _count(self, set_id: bytes) -> Generator[bool, None, FileCounts | None]:
        yield True
        if (facts := self.contents.facts(set_id)) is None:
            return None
        uploads, obstacle = self.contents.folders.uploaded, self.obstacle(set_id)
        counts = FileCounts(
            facts=facts,
            obstacle=obstacle,
            is_given_up=self.contents.is_given_up(set_id),
            is_submitted=any(uploads.listed.attachments_of(set_id))
            and not uploads.listed.is_mirrored(set_id),
            is_at_no_peer=facts.is_kept and obstacle is Obstacle.UNAVAILABLE,
        )
        is_of_interest = (
            facts.batch.header.public or facts.is_kept or uploads.listed.lost_count or uploads.damaged.digests
        )
        for group in self.contents.groups(facts):
            counts.needs_attempt |= bool(group.sought(facts))
            (counts.images if group.batch == IMAGES else counts.attached).update(group.states.values())
            if group.is_recorded:
                counts.unseen_recorded = {
                    facts.batch.kind_of(digest)
                    for digest in group.having(Holding.NOT_ARRIVED)
                    if uploads.listed.is_attachment_lost(set_id, digest) is None
                }
            if group.batch == IMAGES and facts.batch.header.public:
                self._count_images(counts, group)
            if counts.has_unseen_files and not is_of_interest:
                break
            yield True
        return counts

    def _count_images(self, counts: FileCounts, group: FileGroup) -> None:
        absent = [digest for digest in group.having(Holding.LOST) if digest not in group.cached]
        if not counts.facts.has_portraits:
            absent += group.having(Holding.NOT_ARRIVED)
        if not counts.facts.is_kept:
            counts.is_at_no_peer |= any(digest in self.unavailable for digest in group.having(*_UNSEEN))
        counts.sought[group.height] += len(absent)
        for digest in self.contents.first_published_by(counts.facts.batch, absent):
            counts.absent[group.states[digest]] += 1
            if digest in self.unavailable:
                counts.not_at_peers[digest] = group.states[digest]
