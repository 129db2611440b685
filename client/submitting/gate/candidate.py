"""Defines `Candidate`, the images that the gate is asked about, and finds what is known about them."""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.base.listing_responses import ImageStatus
from facechain.client.base.low_level_client import NodeApi
from facechain.client.batch.batch_reader import BatchFolder, read_produced_file
from facechain.client.batch.private_content import PrivateContent, search_files
from facechain.client.submitting.outbox.batch_index import BatchIndex, generation_of, is_generated
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
from facechain.client.submitting.uploads.upload_result import UploadResult, UploadState
from facechain.consensus.image_records import Records
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.batch_file import FILE_BYTES_MAX, parse_batch_file
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.layout import BATCH_FILE, STAGE_FILE
from facechain.media.disclosure import Disclosure
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.media.privacy.known_images import Known
from facechain.media.privacy.rules import Finding
from facechain.system.data_dir import DataDir
from facechain.system.errors import ExplainedError

from .erased_pixels import (
    ErasedFile,
    ErasedImages,
    find_erased,
    unconfirmed_erasures,
)


@dataclass(kw_only=True)
class Candidate:
    """Images that are about to be signed, or whose files are about to be uploaded for the first time."""

    client: NodeApi | None
    """None if there is no node to ask."""
    outboxes: Sequence[Outbox]
    author: bytes
    network: bytes | None
    publication: Publication
    publishes_files: bool
    disclose: Collection[str]
    images: Sequence[tuple[bytes, bytes]]
    """The pixel hash and the file hash of each image that is registered."""
    describe: Callable[[int], str]
    """Returns the name of the image at a position in `images`."""
    content: PrivateContent
    draft: Draft | None = None
    """The batch's description, if the images are a batch of this data directory."""
    records: Records = field(default_factory=lambda: Records(b""))
    """The records of that batch."""
    fingerprints: Sequence[bytes] = ()
    """The perceptual hash of each of `images`, unless `content` has it."""
    _statuses: Sequence[ImageStatus] | None = field(default=None, init=False)
    _waiting: dict[bytes, ErasedFile] = field(default_factory=dict, init=False)
    _erasures: ErasedImages | None = field(default=None, init=False)

    @classmethod
    def of(
        cls,
        client: NodeApi | None,
        outbox: Outbox,
        batch: BatchFolder | OutboxBatch,
        draft: Draft,
        data_dir: DataDir | None = None,
    ) -> Candidate:
        """Describe a batch that was just read, or a saved one, whose files are read again if they are still there.

        The outbox of `data_dir` counts too, if `outbox` is elsewhere.
        """
        own = [] if data_dir is None or Outbox.of(data_dir).root == outbox.root else [Outbox.of(data_dir)]
        if isinstance(batch, BatchFolder):
            records, content, fingerprints = batch.records, batch.content, batch.phashes
            describe = lambda at: batch.describe(batch.names[at])  # noqa: E731
        else:
            records, listed, content = batch.records(), batch.file_list(), PrivateContent()
            describe = lambda at: f"image {at + 1} of {draft.source}"  # noqa: E731
            fingerprints = batch.phashes()
            if draft.folder is not None:
                attached = {file.digest for file in FileList.of(listed).attachments()} if listed else set()
                content = search_files(draft.folder, set(records.file_hashes()), attached)
            # A generator's own output has no crops, and files that must be uploaded have their own check.
            elif not (draft.is_list or draft.micro_batch or draft.uploads_files) and batch.predates_gate():
                content = PrivateContent(found={Finding.UNCHECKED: [draft.source]})
        return cls(
            client=client,
            outboxes=[outbox, *own],
            author=draft.author,
            network=draft.network,
            publication=draft.publication,
            publishes_files=draft.with_objects and draft.publication is Publication.PUBLISHED,
            disclose=draft.disclose,
            images=list(zip(records.pixel_hashes(), records.file_hashes(), strict=True)),
            describe=describe,
            content=content,
            draft=draft,
            records=records,
            fingerprints=fingerprints,
        )

    @cached_property
    def indexes(self) -> list[BatchIndex]:
        return [BatchIndex(outbox) for outbox in self.outboxes]

    @cached_property
    def _with_attached(self) -> list[tuple[bytes, bytes]]:
        return [*self.images, *(self.content.attached_images if self.publishes_files else ())]

    def name_of(self, at: int) -> str:
        """Return the name of a registered image, or at the positions after those, of an attached one."""
        is_registered = at < len(self.images)
        return self.describe(at) if is_registered else self.content.attached_images[self._with_attached[at]]

    @cached_property
    def known(self) -> dict[int, Known]:
        """What is known about the images, by the positions that `name_of` takes."""
        images = ((keys, self._fingerprint(at)) for at, keys in enumerate(self._with_attached))
        return self.indexes[-1].look_up(images)

    def _fingerprint(self, at: int) -> bytes:
        """Return an image's perceptual hash, or no bytes if it is for the release filter to judge."""
        if at < len(self.images) and self._is_generated:
            return b""
        if at < len(self.fingerprints):
            return self.fingerprints[at]
        return self.content.fingerprints.get(self._with_attached[at][1], b"")

    @cached_property
    def _is_generated(self) -> bool:
        return self.draft is not None and is_generated(self.draft)

    @cached_property
    def shown(self) -> list[tuple[int, bytes]]:
        """The position and pixel hash of each image, and then of all that one shows or is a copy of."""
        related = ((at, digest) for at, image in self.known.items() for digest in sorted(image.related))
        return [*enumerate(pixels for pixels, _ in self._with_attached), *related]

    @cached_property
    def record(self) -> dict[str, Any]:
        """The `batch.json` or `stage.json` in the batch's folder."""
        if self.draft is None or (folder := self.draft.folder) is None:
            return {}
        for name in (BATCH_FILE, STAGE_FILE):
            with suppress(ExplainedError, ClientError, OSError):
                return parse_batch_file(read_produced_file(folder, name, FILE_BYTES_MAX), name).content
        return {}

    @cached_property
    def own_verdict(self) -> GeneratorVerdict:
        """What the batch's own records say about its generator."""
        stages = () if self.draft is None else self.draft.stages
        if any({"candidates", "checkpoint_sha256"} & dict(stage.details).keys() for stage in stages):
            return GeneratorVerdict.of(self.record.get(VERDICT_FIELD), stages)
        return GeneratorVerdict()

    @cached_property
    def verdict(self) -> GeneratorVerdict:
        """That verdict, with those of the folders that the images are in."""
        return GeneratorVerdict.of_all([self.own_verdict, self.content.verdict])

    @cached_property
    def earlier(self) -> list[tuple[OutboxBatch, Draft]]:
        """The data directory's batches that have any of these images, oldest first."""
        keys = [*(digest for _, digest in self.shown), *([self.draft.manifest_hash] if self.draft else ())]
        return [found for index in self.indexes for found in index.with_any(keys)]

    def is_covered_by(self, batch: OutboxBatch, draft: Draft) -> bool:
        """Return whether an earlier batch has made its images as public as this one would, on the same network."""
        if not batch.is_signed or not self.is_on_network_of(draft) or self.exceeds(draft.publication):
            return False
        return not (self.publishes_files and is_kept_back(batch))

    def exceeds(self, level: Publication) -> bool:
        return level.openness < self.publication.openness

    def is_on_network_of(self, draft: Draft) -> bool:
        return self.network in {None, draft.network}

    async def statuses(self, client: NodeApi) -> Sequence[ImageStatus]:
        """Return what the node knows about each of `shown`. It is asked only once."""
        if self._statuses is None:
            # In this order, an erasure that is mined between the two requests is still seen.
            self._waiting = await unconfirmed_erasures(client, self.outboxes[0])
            shown = await in_thread(lambda: self.shown)
            self._statuses = await client.find([digest for _, digest in shown])
        return self._statuses

    async def erasures(self) -> ErasedImages:
        """Return the images that an earlier erasure covers."""
        client, is_encrypted = self.client, self.draft is not None and self.draft.is_encrypted
        if client is None or not (self.publication is Publication.PUBLISHED or is_encrypted):
            return ErasedImages()
        if self._erasures is None:
            found = await self.statuses(client)
            is_produced = self.draft is not None and bool(generation_of(self.draft))
            self._erasures = await find_erased(
                client,
                self.author,
                None if is_encrypted else [self._with_attached[at][1] for at, _ in self.shown],
                found=found,
                waiting=self._waiting,
                describe=lambda at: self.name_of(self.shown[at][0]),
                was_withheld=is_produced and Disclosure.WITHHELD in self.disclose,
            )
        return self._erasures


def is_kept_back(batch: OutboxBatch) -> bool:
    """Return whether a batch's last submission chose not to upload its files."""
    receipt = batch.receipt()
    upload = UploadResult.from_json(receipt["objects"]) if receipt else UploadResult()
    if upload.is_begun:
        return upload.files_state is UploadState.KEPT_BACK
    return not batch.draft().with_objects
