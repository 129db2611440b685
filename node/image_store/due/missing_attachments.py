"""Finds the batches on the chain whose published labels, file list or attachments this node lacks.

Only a mirror fetches these files from its peers. Any other node normally lacks those that were uploaded
elsewhere, so a missing file counts as lost only if the list of uploads has it.

After a restore, that list is as old as the backup. So a missing file that the chain names also counts
as lost if its author publishes through this node. This is assumed if the author's key is in the data
directory, or if the author has uploaded other attached files here. A mirror does not make this assumption,
and `sets.holdings` reports what it lacks.

Calls read the store, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from facechain.media.dataset.attachments import AttachmentKind
from facechain.media.dataset.given_up import given_up_marker
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.proofs.file_serving_status import FileStates

from .attachment_status import AttachingBatch
from .label_status import is_any_withdrawn, parts_of


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedUpload:
    """A file that the first part of a published batch records."""

    id: bytes
    author: bytes
    kind: AttachmentKind
    file_hash: bytes


class MissingAttachments:
    """Finds the attached files that the chain records and this node lacks. Not thread-safe."""

    def __init__(self, chain: ActiveChain, folders: ImageFolders) -> None:
        self._chain, self._folders = chain, folders
        self._states, self._groups = FileStates(), GroupIndex()
        self._by_block: dict[bytes, tuple[RecordedUpload, ...]] = {}
        """A cache of the files that each block's batches record, so that no block is decoded twice."""
        self.elsewhere: list[bytes] = []
        """The ids of other authors' batches whose labels the last search did not find, newest first."""

    def lost(self) -> Iterator[list[RecordedUpload]]:
        """Yield the batches with lost or damaged files that this node would otherwise serve.

        Each step yields a list with at most one entry, so that the caller can pause between steps.
        """
        with self._chain.snapshot() as chain:
            heights = sorted({place.height for place in chain.batch_places()})
            is_mirrored = self._folders.policy.kept_authors(chain)
        batches: list[RecordedUpload] = []
        while heights:
            batches += self._take_recorded(heights)
            yield []
        uploaded = self._folders.uploaded
        listed = set(uploaded.listed.attaching_batches()) - uploaded.listed.mirrored_batches()
        uploaders = {item.author for item in batches if item.id in listed and not is_mirrored(item.author)}
        authors = self._folders.own_keys() | uploaders
        elsewhere = []
        for item in batches:
            has_gaps = item.kind is AttachmentKind.FILE_LIST and uploaded.listed.has_lost_attachments(item.id)
            if not has_gaps and uploaded.attached.has(item.id, item.file_hash):
                continue
            is_expected = item.author in authors or uploaded.listed.has_lost_attachments(item.id)
            if not is_expected and is_mirrored(item.author):
                continue
            is_missed = self._would_serve(item, each_image=is_expected)
            if is_missed and not is_expected:
                elsewhere.append(item.id)
            yield [item] if is_missed and is_expected else []
        self.elsewhere = elsewhere

    def _take_recorded(self, heights: list[int]) -> list[RecordedUpload]:
        """Pop heights from the list, and return the files that their blocks record.

        Stops after the first block that was not cached and had to be decoded.
        """
        found, known = list[RecordedUpload](), len(self._by_block)
        with self._chain.snapshot() as chain:
            while heights and len(self._by_block) == known:
                height = heights.pop()
                if (block := chain.block_hash(height)) is not None:
                    if block not in self._by_block:
                        self._by_block[block] = tuple(self._recorded_at(chain, height))
                    found += self._by_block[block]
        return found

    def _recorded_at(self, chain: ChainReader, height: int) -> Iterator[RecordedUpload]:
        for place, batch, _ in chain.batches_at(height):
            if batch.part_index or chain.place_of(batch.clustering) is None:
                continue
            if (found := AttachingBatch.read(chain, (chain.header_at(place)[0],))) is not None:
                for kind, file in found.recorded.items():
                    yield RecordedUpload(id=found.id, author=found.author, kind=kind, file_hash=file.digest)

    def _would_serve(self, batch: RecordedUpload, *, each_image: bool) -> bool:
        """Return whether this node would serve the recorded file if it had it.

        `each_image` checks every image of the batch, which is slow. Without it, labels count as served even
        if an image was erased through another batch.
        """
        hidden = self._folders.hidden
        if batch.id in hidden.statements.ids() or hidden.is_hidden_by_operator(given_up_marker(batch.id)):
            return False
        with self._chain.snapshot() as chain:
            found = AttachingBatch.read(chain, parts_of(chain, self._groups, batch.id))
            if found is not None and batch.kind is AttachmentKind.LABELS and not each_image:
                is_erased = any(map(chain.erasures_of, found.parts))
                return not (is_erased or is_any_withdrawn(chain, (*found.parts, found.header.clustering)))
            return found is not None and found.why_gone(chain, self._states, batch.kind) is None
