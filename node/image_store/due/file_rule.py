"""Gives each file of a set its state on this node. `FileRule.state` is the only place where that is decided.

HTTP and the wire hand out the files that are `HERE`. Repair fetches those that are `LOST`, and a mirror also
those that have not arrived. The status, `doctor`, the metrics, backups and `db verify` count the same states.
Calls read the store and the disk, so make them in an executor.
"""

import sys
from collections.abc import Callable, Collection, Container
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from functools import cache
from pathlib import Path
from typing import Final

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.given_up import given_up_marker
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import CLAIMS_MAX, FileStates, FileStatus
from facechain.node.proofs.key_successors import with_successors

from .attachment_status import AttachingBatch, withholds_image
from .label_status import parts_of

NO_UPLOADS: Final = UploadedFiles(Path())
"""A storage that is never opened. Only the state of a listed attachment depends on the real one."""


class Holding(StrEnum):
    """The state of one file on one node."""

    HERE = "here"
    NOT_ARRIVED = "not-arrived"
    """The node has never had the file. `holdings` decides whether that is expected of its set."""
    LOST = "lost"
    WITHDRAWN = "withdrawn"
    """The file was withdrawn, or its first registration does not publish it."""
    ERASED = "erased"
    HIDDEN = "hidden"
    NOT_WANTED = "not-wanted"


class Bytes(Enum):
    """What a node's storage has of a file."""

    STORED = auto()
    DAMAGED = auto()
    VANISHED = auto()
    """The file is in the list of uploads, and nowhere else."""
    NEVER_SEEN = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class FileRule:
    """Applies the chain's withdrawals and erasures, and what the operator has hidden, in one snapshot of the chain."""

    chain: ChainReader
    states: FileStates
    groups: GroupIndex
    uploads: UploadedFiles
    hidden_ids: frozenset[bytes]
    """The statements that the operator has hidden."""
    has_marker: Callable[[bytes], bool]
    """Takes a hash, and returns whether the operator has hidden it."""
    is_dropped: Callable[[bytes], bool] = lambda _set_id: False
    """Takes a set's id, and returns whether this node has mirrored the set, and no longer does."""
    is_plain: Callable[[bytes], bool] = lambda _digest: False
    """Takes the hash of a private file, and returns whether it would be handed out without encryption."""
    gone: dict[tuple[bytes, bytes, AttachmentKind], FileState | None] = field(default_factory=dict)
    """A cache of whether files are withdrawn or erased, keyed by tip, batch and kind.

    A frequent caller can pass the same dict to each new rule.
    """

    def state(
        self,
        digest: bytes,
        attached_to: AttachingBatch | None = None,
        found: Bytes = Bytes.STORED,
        *,
        is_image: bool | None = None,
    ) -> Holding:
        """Return the state of a registered image, or of a file that is `attached_to` a batch.

        The first of these that applies decides:

        1. The chain has erased the file.
        2. The operator has hidden it.
        3. It is gone, and the operator has given it up, or has dropped its author.
        4. The chain withholds it.
        5. What was `found` in the storage.

        Any key can register any hash, so registrations affect an attached file only if it `is_image`. By
        default the stored bytes show that, and a file that is not stored counts as an image.
        """
        if attached_to is None:
            on_chain = self._of_image(digest, found)
        else:
            on_chain = self._of_attached(attached_to, digest, is_image=is_image)
        if on_chain is FileState.ERASED:
            return Holding.ERASED
        if self.hides(digest, attached_to):
            return Holding.HIDDEN
        if found is not Bytes.STORED and self._is_given_up(digest, attached_to, found):
            return Holding.NOT_WANTED
        if on_chain.is_withheld:
            return Holding.WITHDRAWN
        if found is Bytes.NEVER_SEEN:
            return Holding.NOT_ARRIVED
        return Holding.HERE if found is Bytes.STORED else Holding.LOST

    def serves(
        self, digest: bytes, attached_to: AttachingBatch | None = None, *, is_image: bool | None = None
    ) -> bool:
        """Return whether this node hands out a file, if it has it."""
        return self.state(digest, attached_to, is_image=is_image) is Holding.HERE

    def is_served(self, batch: AttachingBatch, kind: AttachmentKind) -> bool:
        """Return whether this node hands out a batch's file list, labels or model, if it has them."""
        return kind in batch.recorded and self.serves(batch.recorded[kind].digest, batch, is_image=False)

    def batch(self, part: bytes) -> AttachingBatch | None:
        """Return the mined batch that has this part, or None if its first part is not on the chain."""
        return AttachingBatch.read(self.chain, parts_of(self.chain, self.groups, part))

    def sets_registering(self, digest: bytes) -> dict[bytes, bytes]:
        """Return the author of each set that registers an image file, by the set's id."""
        headers = (
            self.chain.header_at(claim.place) for claim in self.chain.claims_of_file(digest, limit=CLAIMS_MAX)
        )
        return {parts_of(self.chain, self.groups, part)[0]: header.author for part, header in headers}

    def is_only_in(self, digest: bytes, sets: Container[bytes]) -> bool:
        """Return whether every registration of an image file, however many it has, belongs to one of these sets."""
        claims = reversed(self.chain.claims_of_file(digest, limit=sys.maxsize))  # old sets are deleted first
        parts = (self.chain.header_at(claim.place)[0] for claim in claims)
        return all(parts_of(self.chain, self.groups, part)[0] in sets for part in parts)

    def hides(self, digest: bytes, attached_to: AttachingBatch | None = None) -> bool:
        """Return whether the operator has hidden a file, singly or with its batch.

        A hidden batch does not affect the images that another key registered first. Attachments are also hidden
        with their file list, and, except for labels, with the batch's clustering stage.
        """
        if self.has_marker(digest):
            return True
        if self.hidden_ids and not self.hidden_ids.isdisjoint(
            self.states.deciding_batches(self.chain, digest)
        ):
            return True
        if attached_to is None:
            return False
        kind = attached_to.kind_of(digest)
        if kind is not AttachmentKind.LABELS and attached_to.header.clustering in self.hidden_ids:
            return True
        if kind in attached_to.recorded and self.has_marker(attached_to.recorded[kind].digest):
            return True
        return attached_to.id in self.hidden_ids

    def _of_image(self, digest: bytes, found: Bytes) -> FileState:
        state = self.states.state(self.chain, digest)
        if state is None:  # its batch is in the mempool, where the upload was checked
            return FileState.PUBLISHED if found is Bytes.STORED else FileState.UNPUBLISHED
        if state is FileState.PRIVATE and self.is_plain(digest):
            return FileState.UNPUBLISHED
        return state

    def _of_attached(self, batch: AttachingBatch, digest: bytes, *, is_image: bool | None) -> FileState:
        if (kind := batch.kind_of(digest)) not in batch.recorded:
            return FileState.UNPUBLISHED
        key = self.chain.tip_hash(), batch.id, kind
        if key not in self.gone:
            self.gone[key] = batch.why_gone(self.chain, self.states, kind)
        of_batch = self.gone[key] or FileState.PUBLISHED
        status = None if is_image is False else self.states.status(self.chain, digest)
        if status is None or not self.withholds_if_image(batch, digest, status):
            return of_batch
        stored = self.uploads.attached
        if is_image is None and stored.has(batch.id, digest) and not stored.is_image(batch.id, digest):
            return of_batch
        return FileState.ERASED if FileState.ERASED in {status.state, of_batch} else FileState.WITHDRAWN

    def _is_given_up(self, digest: bytes, attached_to: AttachingBatch | None, found: Bytes) -> bool:
        if attached_to is not None and self.has_marker(given_up_marker(attached_to.id)):
            return True
        if found is not Bytes.VANISHED:
            return False
        if attached_to is not None:
            return self.is_dropped(attached_to.id)
        sets = self.sets_registering(digest)
        dropped_authors = {author for set_id, author in sets.items() if self.is_dropped(set_id)}
        return bool(sets) and dropped_authors.issuperset(sets.values())

    def withholds_if_image(
        self, batch: AttachingBatch, digest: bytes, status: FileStatus | None = None
    ) -> bool:
        """Return whether an attachment must be neither stored nor served, assuming it is an image.

        Pass the file's `status` to take registrations in the mempool into account.
        """
        status, author = status or self.states.status(self.chain, digest), batch.author
        if status is None or status.state is FileState.PUBLISHED:  # most files need no further look-up
            return False
        if not withholds_image(self.chain, status, author, self.chain.place_of(batch.id)):
            return False
        # A new version has the rights of the author's earlier one, if this node was given the file for that.
        others = self.uploads.listed.batches_attaching(digest, with_lost=True)
        for place in filter(None, map(self.chain.place_of, others)):
            earlier_key = self.chain.header_at(place)[1].author
            if withholds_image(self.chain, status, earlier_key, place):
                continue
            if author in with_successors(self.chain, earlier_key):
                return False
        return True

    def batches_serving(self, digest: bytes) -> list[bytes]:
        """Return the ids of a few batches for which this node hands out the attachment with this hash."""
        found = filter(None, map(self.batch, self.uploads.listed.batches_attaching(digest)))
        return [batch.id for batch in found if self.serves(digest, batch)]

    def sources(
        self, batch: AttachingBatch, digests: Collection[bytes], refused: Collection[bytes] = ()
    ) -> dict[bytes, bytes]:
        """Map each file's hash to another batch that has the file, so that `batch` can share the stored copy.

        The other batch must have the same author, or this node must already serve the file for that batch.
        Images in `refused` are never shared.
        """
        read = cache(self.batch)

        def may_share(other: AttachingBatch, digest: bytes) -> bool:
            if other.author != batch.author:
                return self.serves(digest, other)
            return self.serves(digest, batch, is_image=self.uploads.attached.is_image(other.id, digest))

        return {
            digest: other
            for digest in digests
            for other in self.uploads.listed.batches_attaching(digest)
            if (source := read(other)) is not None
            and may_share(source, digest)
            and not (digest in refused and self.uploads.attached.is_image(other, digest))
        }
