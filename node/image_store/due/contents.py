"""Compares what the author of a set has signed with this node's storage, and applies `FileRule` to each file.

Calls read the store and the disk, so make them in an executor.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import islice
from typing import Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.state import StateView
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.given_up import given_up_marker
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.stored_list import StoredList
from facechain.node.image_store.storage.upload_list import SetNote
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.proofs.file_serving_status import CLAIMS_MAX, FileStates
from facechain.node.proofs.key_successors import with_successors
from facechain.node.proofs.revocation_status import RevocationReader
from facechain.node.sync.set_download import SoughtFile
from facechain.node.wire.messages import IMAGES
from facechain.system.errors import FileRejected

from .attachment_status import AttachingBatch, recorded_bytes_max
from .block_images import batch_files
from .file_rule import Bytes, FileRule, Holding
from .label_status import is_any_withdrawn
from .regenerated_portraits import PortraitRecipes

FILES_PER_GROUP: Final = 4_096
"""Most files that are compared, and then downloaded, in one step. This bounds the memory for a set of any size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetFacts:
    """What the chain and the settings say about one set."""

    batch: AttachingBatch
    place: Place
    is_mirrored: bool
    """Whether the settings ask this node to keep the sets of this author."""
    is_disputed: bool
    is_pruned: bool
    has_portraits: bool
    """Whether any node can regenerate the images, so that their author need not have uploaded them."""

    @property
    def is_kept(self) -> bool:
        """Whether this node fetches the whole set.

        Disputed sets are not fetched, because a thief with a stolen key could use them to fill the disk.
        """
        return self.is_mirrored and not self.is_disputed

    @property
    def lacks_parts(self) -> bool:
        return len(self.batch.parts) < self.batch.header.part_count


@dataclass(frozen=True, slots=True, kw_only=True)
class FileGroup:
    """The result of comparing some files of a set with the disk."""

    batch: bytes
    """The set's id if the group consists of attached files, or `IMAGES` if it consists of images."""
    states: Mapping[bytes, Holding]
    sizes: Mapping[bytes, int] = field(default_factory=dict)
    """The signed sizes of the attached files that are not stored."""
    cached: Collection[bytes] = ()
    """The images that are in the cache, and not among the uploads."""
    height: int = 0
    """The height of the block that registers the images."""
    is_recorded: bool = False
    """Whether the group has the files that the batch's stage records: file list, labels and model."""

    def having(self, *states: Holding) -> list[bytes]:
        """Return the hashes of the files that are in one of these states."""
        return [digest for digest, state in self.states.items() if state in states]

    def sought(self, facts: SetFacts) -> list[SoughtFile]:
        """Return the files to store as uploads. A mirror keeps asking for those that an author may upload later."""
        found = self.having(Holding.LOST)
        if facts.is_kept:
            found += self.having(Holding.NOT_ARRIVED)
            found += (digest for digest in self.cached if self.states[digest] is Holding.HERE)
        return [SoughtFile(digest=digest, size_bytes=self.sizes.get(digest, 0)) for digest in found]


class SetContents:
    """Reads sets from the chain, and finds which of their files this node lacks. Thread-safe."""

    def __init__(self, chain: ActiveChain, folders: ImageFolders) -> None:
        self._chain, self.folders = chain, folders
        self._states, self._groups, self._recipes = FileStates(), GroupIndex(), PortraitRecipes()

    @contextmanager
    def rule(self, batch: AttachingBatch | None = None) -> Iterator[FileRule]:
        """Yield the rule, for the files of `batch` or for any. It holds a snapshot, so keep the `with` block short."""
        hidden = self.folders.hidden
        with self._chain.snapshot() as chain:
            yield FileRule(
                chain=chain,
                states=self._states,
                groups=self._groups,
                uploads=self.folders.uploaded,
                hidden_ids=hidden.statements.ids(),
                has_marker=hidden.has_marker,
                is_dropped=self._dropped(chain),
                is_plain=lambda _digest: batch is not None and batch.header.public,
            )

    def _dropped(self, chain: ChainReader) -> Callable[[bytes], bool]:
        folders, own_keys = self.folders, cache(self.folders.own_keys)

        @cache
        def is_dropped(set_id: bytes) -> bool:
            if not folders.uploaded.listed.is_mirrored(set_id) or (place := chain.place_of(set_id)) is None:
                return False
            author = chain.header_at(place)[1].author
            if folders.policy.kept_authors(chain)(author):
                return False
            if not folders.policy.is_mirror:  # a lab may have been a mirror only to get its own sets back
                return not own_keys()
            return own_keys().isdisjoint(with_successors(chain, author))

        return is_dropped

    def note_dropped_sets(self) -> None:
        """Save which mirrored sets this node no longer keeps, so that backups do not call their files lost."""
        listed = self.folders.uploaded.listed
        with self.rule() as rule:
            dropped = set(filter(rule.is_dropped, listed.mirrored_batches()))
        listed.replace_noted(SetNote.DROPPED, dropped)

    def facts(self, set_id: bytes) -> SetFacts | None:
        """Return the facts about a set.

        Return None if the set is not on the chain, is hidden, or is wholly withdrawn or erased.
        """
        with self.rule() as rule:
            chain, batch = rule.chain, rule.batch(set_id)
            place = chain.place_of(set_id)
            if batch is None or place is None or set_id in rule.hidden_ids:
                return None
            if all(_is_removed(chain, part) for part in batch.parts):
                return None
            result = RevocationReader(chain, StateView(chain.reader)).result_of_batch(batch.id, batch.header)
            return SetFacts(
                batch=batch,
                place=place,
                is_mirrored=self.folders.policy.kept_authors(chain)(batch.author),
                is_disputed=result is Result.DISPUTED,
                is_pruned=place.height < self._chain.pruned_below,
                has_portraits=self._recipes.at(chain, place) is not None,
            )

    def is_given_up(self, set_id: bytes) -> bool:
        """Return whether the operator has accepted that a set's attached files are lost."""
        return self.folders.hidden.is_hidden_by_operator(given_up_marker(set_id))

    def groups(self, facts: SetFacts) -> Iterator[FileGroup]:
        """Yield the states of all files of a set, one group at a time.

        To save time, a stored upload counts as here unless it is hidden or erased. The first
        group contains the file list. The attachments are included only if that list is on disk, so the caller
        should store it before taking the next group.
        """
        batch = facts.batch
        self.file_list(batch)  # notes a damaged list
        recorded = [
            ("", file) for kind, file in batch.recorded.items() if file.size_bytes <= recorded_bytes_max(kind)
        ]
        yield self._attached(facts, recorded, is_recorded=True)
        for part in batch.parts:
            with self._chain.snapshot() as chain:
                found = chain.statement(part)
            if found is not None:
                height, digests = found[0].height, list(dict.fromkeys(batch_files(found[1])))
                for start in range(0, len(digests), FILES_PER_GROUP):
                    yield self._images(facts, digests[start : start + FILES_PER_GROUP], height)
        if (listed := self.file_list(batch)) is not None:
            with suppress(FileRejected, FileNotFoundError):  # an invalid or erased list has no attachments
                lines = (
                    line
                    for line in listed.attachments()
                    if batch.kind_of(line.digest) is AttachmentKind.FILE_LIST
                )
                while some := [(line.path, line.content) for line in islice(lines, FILES_PER_GROUP)]:
                    yield self._attached(facts, some, is_recorded=False)

    def file_list(self, batch: AttachingBatch) -> StoredList | None:
        """Return a set's file list, if this node has it and it is valid."""
        file, stored = batch.recorded.get(AttachmentKind.FILE_LIST), self.folders.uploaded.attached
        if file is None or not stored.holds(batch.id, file):
            return None
        listed = StoredList(path=stored.path(batch.id, file.digest))
        try:
            listed.overview()
        except FileRejected:
            return None
        except OSError:
            stored.check(batch.id, file.digest)  # notes the damage, so that the list is fetched again
            return None
        return listed

    def has_shards(self, batch: AttachingBatch) -> bool:
        """Return whether a set's file list shows that its author hosts it elsewhere, in shards."""
        with suppress(FileRejected, OSError):
            listed = self.file_list(batch)
            return listed is not None and listed.overview().summary.shards > 0
        return False

    def absent_images(
        self, digests: Collection[bytes], facts: SetFacts | None = None, cached: Collection[bytes] = ()
    ) -> dict[bytes, Holding]:
        """Return the states of images that are not among the uploads."""
        uploads = self.folders.uploaded
        found = dict.fromkeys(digests, Bytes.NEVER_SEEN) | dict.fromkeys(cached, Bytes.STORED)
        found |= dict.fromkeys(uploads.vanished(digests), Bytes.VANISHED)
        found |= dict.fromkeys(uploads.damaged.digests.intersection(digests), Bytes.DAMAGED)
        with self.rule(None if facts is None else facts.batch) as rule:
            return {digest: rule.state(digest, None, what) for digest, what in found.items()}

    def first_published_by(self, batch: AttachingBatch, digests: Sequence[bytes]) -> list[bytes]:
        """Return those images of a batch that no older, unpruned batch publishes, so that each is counted once."""
        with self._chain.snapshot() as chain:
            first = chain.place_of(batch.id)
            return [
                digest
                for digest in digests
                if first is not None
                and not any(
                    self._chain.pruned_below <= claim.height
                    and claim.place < first
                    and self._states.publication_at(chain, claim.place) is Publication.PUBLISHED
                    for claim in chain.claims_of_file(digest, limit=CLAIMS_MAX)
                )
            ]

    def lost_images(self) -> Iterator[list[bytes]]:
        """Yield the vanished uploads that are `LOST`, also those of pruned blocks, a few or none in each step."""
        page = [b""]
        while page := self.folders.uploaded.listed.lost_after(page[-1]):
            yield [digest for digest, state in self.absent_images(page).items() if state is Holding.LOST]

    def _images(self, facts: SetFacts, digests: list[bytes], height: int) -> FileGroup:
        states = dict.fromkeys(self.folders.uploaded.among(digests), Holding.HERE)
        absent = [digest for digest in digests if digest not in states]
        cached, hidden = self.folders.fetched.among(absent), self.folders.hidden.by_operator(states)
        states |= self.absent_images(absent, facts, cached)
        with self.rule(facts.batch) as rule:
            erased = rule.states.erased_among(rule.chain, states.keys() - absent)
            states |= {digest: rule.state(digest) for digest in hidden | erased}
            _excuse_withheld(states, rule)
        return FileGroup(batch=IMAGES, states=states, cached=cached, height=height)

    def _attached(
        self, facts: SetFacts, files: list[tuple[str, RecordedFile]], *, is_recorded: bool
    ) -> FileGroup:
        batch, states, sizes = facts.batch, dict[bytes, Holding](), dict[bytes, int]()
        compared = [(path, file, self._bytes_of(batch, file)) for path, file in files if file.size_bytes]
        with self.rule() as rule:
            for path, file, found in compared:
                if found is Bytes.STORED and not rule.hides(file.digest, batch):
                    states.setdefault(file.digest, Holding.HERE)
                    continue
                states[file.digest] = rule.state(file.digest, batch, found, is_image=is_named_as_image(path))
                sizes[file.digest] = file.size_bytes
            _excuse_withheld(states, rule, batch)
        return FileGroup(batch=batch.id, states=states, sizes=sizes, is_recorded=is_recorded)

    def _bytes_of(self, batch: AttachingBatch, file: RecordedFile) -> Bytes:
        uploads = self.folders.uploaded
        is_lost = uploads.listed.is_attachment_lost(batch.id, file.digest)
        size_bytes = uploads.attached.size_of(batch.id, file.digest)
        if not size_bytes:
            return Bytes.NEVER_SEEN if is_lost is None else Bytes.VANISHED
        if is_lost:
            return Bytes.DAMAGED
        return Bytes.STORED if size_bytes == file.size_bytes else Bytes.NEVER_SEEN


def _is_removed(chain: ChainReader, part: bytes) -> bool:
    return None in chain.erasures_of(part) or is_any_withdrawn(chain, (part,))


def is_named_as_image(path: str) -> bool:
    """Return whether an attachment counts as an image while its bytes are not here to show that."""
    return path.lower().endswith(tuple(IMAGE_SUFFIXES))


def _excuse_withheld(
    states: dict[bytes, Holding], rule: FileRule, attached_to: AttachingBatch | None = None
) -> None:
    """Count the hidden files that the chain withholds anyway as withdrawn, since hiding them takes nothing from a set."""
    unhidden = replace(rule, hidden_ids=frozenset(), has_marker=lambda _digest: False)
    for digest, state in states.items():
        if state is Holding.HIDDEN and unhidden.state(digest, attached_to) is Holding.WITHDRAWN:
            states[digest] = Holding.WITHDRAWN
