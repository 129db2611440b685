"""Determines from the chain which files a batch has attached, and whether a node may keep and serve them.

Published labels are removed as soon as one image of the batch is erased (see `label_status`). A file list and
its attachments stay until the whole batch is withdrawn or erased, or until an erasure request names the
attachments. Calls read the store, so make them in an executor.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Self

from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader, Statement
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState, Publication
from facechain.media.dataset.attachments import (
    ATTACHMENT_BYTES_MAX,
    ATTACHMENTS_RECORD,
    AttachmentKind,
    RecordedFile,
    recorded_files,
)
from facechain.media.dataset.file_list import LIST_BYTES_MAX
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.node.image_store.storage.attached_files import AttachedFiles
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.proofs.batch_removals import withdrawing_stages
from facechain.node.proofs.file_serving_status import CLAIMS_MAX, BatchChoice, FileStates, FileStatus
from facechain.node.proofs.key_successors import with_successors

from .label_status import is_any_withdrawn, why_not_kept


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachingBatch:
    """A batch with the files that its clustering stage records."""

    parts: Sequence[bytes]
    author: bytes
    header: BatchHeader
    recorded: Mapping[AttachmentKind, RecordedFile]
    """The files that the stage records, by kind. Empty unless the batch is published."""

    @classmethod
    def read(
        cls, chain: ChainReader, parts: Sequence[bytes], waiting: Mapping[bytes, Statement] | None = None
    ) -> Self | None:
        """Read the batch that starts with `parts[0]`, from the chain or the `waiting` statements.

        Return None if that statement is unknown, or is not the first part of a batch.
        """
        waiting, place = waiting or {}, chain.place_of(parts[0])
        pending = waiting[parts[0]].header if parts[0] in waiting else None
        header = pending if place is None else chain.header_at(place)[1]
        if header is None or header.batch is None or header.batch.part_index:
            return None
        mined = chain.statement(header.batch.clustering)
        clustering = waiting.get(header.batch.clustering) if mined is None else mined[1]
        stage = None if clustering is None else clustering.decode_payload()
        recorded = recorded_files(stage.details) if isinstance(stage, Stage) else {}
        choice = BatchChoice.of(chain, header, waiting.get(header.batch.model))
        if choice.publication is not Publication.PUBLISHED:
            recorded = {}
        return cls(parts=parts, author=header.author, header=header.batch, recorded=recorded)

    @property
    def id(self) -> bytes:
        """The id of the first part, under which the files are stored."""
        return self.parts[0]

    def kind_of(self, digest: bytes) -> AttachmentKind:
        """Return the kind of attachment whose rules apply to a file.

        A file that the stage does not record is subject to the rules of the file list.
        """
        kinds = (kind for kind, file in self.recorded.items() if file.digest == digest)
        return next(kinds, AttachmentKind.FILE_LIST)

    def why_gone(self, chain: ChainReader, states: FileStates, kind: AttachmentKind) -> FileState | None:
        """Return why nodes no longer accept or serve files of this kind: `ERASED` or `WITHDRAWN`.

        Return None if they still do.
        """
        if kind is AttachmentKind.LABELS:
            return why_not_kept(chain, states, self.parts, self.header.clustering)
        if are_attachments_erased(chain, self.parts):
            return FileState.ERASED
        sources = () if chain.place_of(self.id) is None else withdrawing_stages(chain, self.header)
        if is_any_withdrawn(chain, (self.header.clustering, self.header.model, *sources)):
            return FileState.WITHDRAWN
        if all(is_any_withdrawn(chain, (part,)) for part in self.parts):
            return FileState.WITHDRAWN
        return None


def recorded_bytes_max(kind: AttachmentKind) -> int:
    """Return the maximum size that a node accepts for a file of this kind."""
    limits = {AttachmentKind.LABELS: FILE_BYTES_MAX, AttachmentKind.FILE_LIST: LIST_BYTES_MAX}
    return limits.get(kind, ATTACHMENT_BYTES_MAX)


def withholds_image(
    chain: ChainReader, status: FileStatus | None, author: bytes, since: Place | None
) -> bool:
    """Return whether a node must refuse to store or serve an image as an attachment.

    `status` is the status of the image's file, and `author` is the key that attached it. `since` is the place
    of the first batch that attached it, or None for a batch in the mempool.

    As for other images, the key that first registered the file decides. An erasure always stops the file,
    and so does an administrator's withdrawal without `--keep-attached`. Otherwise there are two exceptions:

    - A file that was withdrawn with `--keep-attached` stays an attachment of the key that registered it.
    - A registration by another key after `since` does not affect the attachment, because a file list makes
      its hashes public.
    """
    if status is None or status.state is FileState.PUBLISHED:
        return False
    if status.must_delete or status.is_stopped_by_administrator:
        return True
    authors = filter(None, (status.author, status.deciding_author))
    if status.stays_attached and any(author in with_successors(chain, key) for key in authors):
        return False
    if since is None:
        return True
    if status.place is not None and status.place <= since:
        return True
    return status.author in with_successors(chain, author)


def deletes_image(
    chain: ChainReader, batch: bytes, digest: bytes, by_administrators: Collection[Erasure]
) -> bool:
    """Return whether a batch's attached copy of an erased image must be deleted, not just withheld.

    A file list makes its hashes public. Another key must not be able to destroy the file by registering its
    hash later and then erasing it.
    """
    place, claims = chain.place_of(batch), chain.claims_of_file(digest, limit=CLAIMS_MAX)
    if place is None:
        return True
    own_keys = with_successors(chain, chain.header_at(place)[1].author)
    for claim in claims:
        part, header = chain.header_at(claim.place)
        if claim.place < place:
            return True
        if header.author in own_keys and chain.erasures_of(part).keys() & {None, claim.record}:
            return True
        if any(Erasure(batch=part, record=scope) in by_administrators for scope in (None, claim.record)):
            return True
    return False


def are_attachments_erased(chain: ChainReader, parts: Sequence[bytes]) -> bool:
    """Return whether erasure requests name a batch's attachments, or all its images."""
    if ATTACHMENTS_RECORD in chain.erasures_of(parts[0]):
        return True
    return all(_is_all_erased(chain, part, len(parts)) for part in parts)


def _is_all_erased(chain: ChainReader, part: bytes, known_parts: int) -> bool:
    named, place = chain.erasures_of(part), chain.place_of(part)
    header = chain.header_at(place)[1].batch if named and place is not None else None
    if header is None or known_parts < header.part_count:  # a restored node may still lack parts
        return False
    return None in named or all(index in named for index in range(header.record_count))


@dataclass(frozen=True, slots=True, kw_only=True)
class DueDeletion:
    """The attached files of one batch that a node must delete because of an erasure."""

    batch: bytes
    is_everything: bool
    labels: RecordedFile | None

    @classmethod
    def read(cls, chain: ChainReader, parts: Sequence[bytes]) -> Self:
        found = AttachingBatch.read(chain, parts)
        labels = None if found is None else found.recorded.get(AttachmentKind.LABELS)
        return cls(batch=parts[0], is_everything=are_attachments_erased(chain, parts), labels=labels)

    def carry_out(self, files: AttachedFiles) -> int:
        """Delete the files. Return 1 if any existed, and otherwise 0.

        This can take long, so call it outside a read transaction.
        """
        if self.is_everything:
            return files.remove((self.batch,))
        return 0 if self.labels is None else files.remove_files(self.batch, (self.labels.digest,))
