"""Decides which file lists, labels, attachments and models a node serves.

The HTTP API, the explorer and the peer connections all use this rule, and a mirror fetches only the files
that it allows. Calls read the store and the disk, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import cache

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import FileStates, FileStatus
from facechain.node.proofs.key_successors import with_successors

from .attachment_status import AttachingBatch, withholds_image
from .label_status import parts_of


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachmentRule:
    """Applies the chain's withdrawals and erasures, and what the operator has hidden, in one snapshot of the chain."""

    chain: ChainReader
    states: FileStates
    groups: GroupIndex
    uploads: UploadedFiles
    hidden_ids: frozenset[bytes]
    """The statements that the operator has hidden."""
    hides: Callable[[bytes], bool]
    """Takes a file's hash, and returns whether the operator has hidden that file."""
    gone: dict[tuple[bytes, bytes, AttachmentKind], bool] = field(default_factory=dict)
    """A cache of whether files are withdrawn or erased, keyed by tip, batch and kind.

    A frequent caller can pass the same dict to each new rule.
    """

    def batch(self, part: bytes) -> AttachingBatch | None:
        """Return the mined batch that has this part, or None if its first part is not on the chain."""
        return AttachingBatch.read(self.chain, parts_of(self.chain, self.groups, part))

    def is_served(self, batch: AttachingBatch, kind: AttachmentKind) -> bool:
        """Return whether this node hands out a batch's files of one kind, if it has them."""
        if kind not in batch.recorded or self.is_hidden(batch, kind):
            return False
        key = self.chain.tip_hash(), batch.id, kind
        if key not in self.gone:
            self.gone[key] = batch.why_gone(self.chain, self.states, kind) is not None
        return not self.gone[key]

    def is_hidden(self, batch: AttachingBatch, kind: AttachmentKind) -> bool:
        """Return whether the operator has hidden a batch's files of one kind.

        They are hidden if the batch is hidden, or if the recorded file of this kind is. Except for labels,
        hiding the batch's clustering stage also hides them.
        """
        if kind is not AttachmentKind.LABELS and batch.header.clustering in self.hidden_ids:
            return True
        return batch.id in self.hidden_ids or self.hides(batch.recorded[kind].digest)

    def is_withheld(self, batch: bytes, digest: bytes) -> bool:
        """Return whether this node must not serve an attachment.

        That is the case if the operator has hidden it. It is also the case for a registered image that is
        unpublished, withdrawn or erased (see `withholds_image`). Any key can register any hash, so
        registrations do not affect a stored file that is not an image.
        """
        if self.hides(digest):
            return True
        status = self.states.status(self.chain, digest)
        place = None if status is None else self.chain.place_of(batch)
        author = b"" if place is None else self.chain.header_at(place)[1].author
        if not self._withholds(batch, author, digest, status):
            return False
        stored = self.uploads.attached
        return stored.is_image(batch, digest) or not stored.has(batch, digest)

    def withholds_if_image(
        self, batch: AttachingBatch, digest: bytes, status: FileStatus | None = None
    ) -> bool:
        """Return whether an attachment must be neither stored nor served, assuming it is an image.

        Pass the file's `status` to take registrations in the mempool into account.
        """
        return self._withholds(
            batch.id, batch.author, digest, status or self.states.status(self.chain, digest)
        )

    def _withholds(self, batch: bytes, author: bytes, digest: bytes, status: FileStatus | None) -> bool:
        if status is None or status.state is FileState.PUBLISHED:  # most files need no further look-up
            return False
        if not withholds_image(self.chain, status, author, self.chain.place_of(batch)):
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
        served = (batch.id for batch in found if self.is_served(batch, batch.kind_of(digest)))
        return [batch for batch in served if not self.is_withheld(batch, digest)]

    def sources(
        self, batch: AttachingBatch, digests: Collection[bytes], refused: Collection[bytes] = ()
    ) -> dict[bytes, bytes]:
        """Map each file's hash to another batch that has the file, so that `batch` can share the stored copy.

        The other batch must have the same author, or this node must already serve the file for that batch.
        Images in `refused` are never shared.
        """
        read = cache(self.batch)

        @cache
        def may_share(other: bytes, kind: AttachmentKind) -> bool:
            found = read(other)
            if found is None:
                return False
            return found.author == batch.author or self.is_served(found, kind)

        return {
            digest: other
            for digest in digests
            for other in self.uploads.listed.batches_attaching(digest)
            if (source := read(other)) is not None
            and may_share(other, source.kind_of(digest))
            and not self.is_withheld(other, digest)
            and not (digest in refused and self.uploads.attached.is_image(other, digest))
        }
