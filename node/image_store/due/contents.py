"""Compares what the author of a set has signed with the files on this node.

A file counts as missing only if the node would serve it. An erased, withdrawn or hidden file is therefore
neither fetched nor reported as missing. Calls read the store and the disk, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from typing import Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.state import StateView
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.file_list import ListedFile
from facechain.media.dataset.given_up import given_up_marker
from facechain.media.errors import FileRejected
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.stored_list import StoredList
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import FileStates
from facechain.node.proofs.revocation_status import RevocationReader
from facechain.node.sync.set_download import SoughtFile
from facechain.node.wire.messages import IMAGES

from .attachment_rule import AttachmentRule
from .attachment_status import AttachingBatch, recorded_bytes_max
from .block_images import batch_files
from .label_status import is_any_withdrawn
from .regenerated_portraits import PortraitRecipes

FILES_PER_GROUP: Final = 4_096
"""Most files that are compared, and then downloaded, in one step. This bounds the memory for a set of any size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetFacts:
    """What the chain and the settings say about one set."""

    batch: AttachingBatch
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
    missing: Sequence[SoughtFile]
    present: int
    is_recorded: bool = False
    """Whether the group has the files that the batch's stage records: file list, labels and model."""


class SetContents:
    """Reads sets from the chain, and finds which of their files this node lacks. Thread-safe."""

    def __init__(self, chain: ActiveChain, folders: ImageFolders) -> None:
        self._chain, self.folders = chain, folders
        self._states, self._groups, self._recipes = FileStates(), GroupIndex(), PortraitRecipes()

    @contextmanager
    def rule(self) -> Iterator[AttachmentRule]:
        """Yield an `AttachmentRule`. It holds a snapshot of the chain, so keep the `with` block short."""
        hidden = self.folders.hidden
        with self._chain.snapshot() as chain:
            yield AttachmentRule(
                chain=chain,
                states=self._states,
                groups=self._groups,
                uploads=self.folders.uploaded,
                hidden_ids=hidden.statements.ids(),
                hides=hidden.is_hidden_by_operator,
            )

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
                is_mirrored=self.folders.policy.kept_authors(chain)(batch.author),
                is_disputed=result is Result.DISPUTED,
                is_pruned=place.height < self._chain.pruned_below,
                has_portraits=self._recipes.at(chain, place) is not None,
            )

    def is_given_up(self, set_id: bytes) -> bool:
        """Return whether the operator has accepted that a set's attached files are lost."""
        return self.folders.hidden.is_hidden_by_operator(given_up_marker(set_id))

    def groups(self, batch: AttachingBatch) -> Iterator[FileGroup]:
        """Compare all files of a set with the disk, and yield the results one group at a time.

        Images that are only in the cache count as missing. The first group contains the file list. The
        attachments are included only if that list is on disk, so the caller should store it before taking the
        next group.
        """
        yield self._recorded(batch)
        for part in batch.parts:
            with self._chain.snapshot() as chain:
                found = chain.statement(part)
            digests = list(dict.fromkeys(() if found is None else batch_files(found[1])))
            for start in range(0, len(digests), FILES_PER_GROUP):
                yield self._images(batch, digests[start : start + FILES_PER_GROUP])
        if (listed := self.file_list(batch)) is not None:
            with suppress(FileRejected, FileNotFoundError):  # an invalid or erased list has no attachments
                lines = listed.attachments()
                while some := list(islice(lines, FILES_PER_GROUP)):
                    yield self._attachments(batch, some)

    def file_list(self, batch: AttachingBatch) -> StoredList | None:
        """Return a set's file list, if this node has it and it is valid."""
        file, stored = batch.recorded.get(AttachmentKind.FILE_LIST), self.folders.uploaded.attached
        if file is None or not self._has(batch, file):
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

    def _recorded(self, batch: AttachingBatch) -> FileGroup:
        self.file_list(batch)
        absent = {kind: file for kind, file in batch.recorded.items() if not self._has(batch, file)}
        with self.rule() as rule:
            missing = {
                file.digest: SoughtFile(digest=file.digest, size_bytes=file.size_bytes)
                for kind, file in absent.items()
                if file.size_bytes <= recorded_bytes_max(kind) and rule.is_served(batch, kind)
            }
        present = len(batch.recorded) - len(absent)
        return FileGroup(batch=batch.id, missing=list(missing.values()), present=present, is_recorded=True)

    def _images(self, batch: AttachingBatch, digests: list[bytes]) -> FileGroup:
        here = self.folders.uploaded.among(digests)
        due = self.due_images(batch, [digest for digest in digests if digest not in here])
        return FileGroup(batch=IMAGES, missing=[SoughtFile(digest=item) for item in due], present=len(here))

    def due_images(self, batch: AttachingBatch, digests: Sequence[bytes]) -> list[bytes]:
        """Return those of the given images that this node would serve if it had them."""
        hidden = self.folders.hidden.by_operator(digests)
        expected = FileState.PUBLISHED if batch.header.public else FileState.PRIVATE
        with self._chain.snapshot() as chain:
            shown = (digest for digest in digests if digest not in hidden)
            return [digest for digest in shown if self._states.state(chain, digest) is expected]

    def _attachments(self, batch: AttachingBatch, lines: list[ListedFile]) -> FileGroup:
        absent = [line for line in lines if not self._has(batch, line.content)]
        missing: dict[bytes, SoughtFile] = {}
        with self.rule() as rule:
            is_served = bool(absent) and rule.is_served(batch, AttachmentKind.FILE_LIST)
            for line in absent if is_served else ():
                if batch.kind_of(line.digest) is not AttachmentKind.FILE_LIST or rule.hides(line.digest):
                    continue
                # Only its bytes show whether a file is an image. Until they are here, its name decides.
                if _is_named_as_image(line.path) and rule.withholds_if_image(batch, line.digest):
                    continue
                missing.setdefault(line.digest, SoughtFile(digest=line.digest, size_bytes=line.size_bytes))
        present = sum(line.size_bytes > 0 for line in lines) - len(absent)
        return FileGroup(batch=batch.id, missing=list(missing.values()), present=present)

    def _has(self, batch: AttachingBatch, file: RecordedFile) -> bool:
        return self.folders.uploaded.attached.holds(batch.id, file)

    def lost_among(self, group: FileGroup) -> list[SoughtFile]:
        """Return the missing files of a group that were once stored on this node as uploads."""
        uploads = self.folders.uploaded
        if group.batch == IMAGES:
            lost = uploads.awaited([file.digest for file in group.missing])
            return [file for file in group.missing if file.digest in lost]
        if not group.missing or not uploads.listed.has_lost_attachments(group.batch):
            return []
        return [file for file in group.missing if uploads.listed.is_attachment_lost(group.batch, file.digest)]


def _is_removed(chain: ChainReader, part: bytes) -> bool:
    return None in chain.erasures_of(part) or is_any_withdrawn(chain, (part,))


def _is_named_as_image(path: str) -> bool:
    return path.lower().endswith(tuple(IMAGE_SUFFIXES))
