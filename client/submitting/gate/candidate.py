"""Defines `Candidate`, which has everything that the gate's checks may look at."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import CheckFailedError, ClientError, UnreachableError
from facechain.client.base.failures import Failure, failure_of
from facechain.client.base.low_level_client import LOOK_UPS_PER_REQUEST
from facechain.client.batch.batch_reader import read_produced_file
from facechain.client.batch.private_content import PrivateContent, search_files
from facechain.client.submitting.checks.erased_pixels import (
    ErasedFile,
    ErasedImages,
    find_erased,
    unconfirmed_erasures,
)
from facechain.client.submitting.outbox.archive import with_archived
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.uploads.upload_result import UploadResult, UploadState
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.batch_file import FILE_BYTES_MAX
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.layout import BATCH_FILE, STAGE_FILE
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.system.errors import ExplainedError

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import ImageStatus
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft, OutboxBatch
    from facechain.client.submitting.request import SubmitRequest
    from facechain.consensus.image_records import Records

LOOK_UPS_MIN: Final = 16


@dataclass(kw_only=True)
class Candidate:
    """A batch that is about to be signed, or whose files are about to be uploaded for the first time."""

    client: NodeApi | None
    """None in a dry run without a node."""
    outboxes: Sequence[Outbox]
    draft: Draft
    """Its `with_objects` and `disclose` are those of the present attempt. Its `path` leads to the folder's records."""
    records: Records
    content: PrivateContent
    describe: Callable[[int], str]
    """Returns the name of the image at a position in `records`."""
    has_new_images: bool = False
    """Whether the pixels were made just now, so that no earlier batch can have them."""
    reads_archive: bool = True
    """Without it, confirmed batches that have left the outbox are known only through the node."""
    is_unchecked: bool = False
    """Whether the files were never searched for real faces, and are no longer there to be searched."""
    _waiting: Mapping[bytes, ErasedFile] = field(default_factory=dict, init=False)
    """The files whose erasure was still in no block just before `statuses` asked the node."""
    _statuses: Sequence[ImageStatus] | None = field(default=None, init=False)
    _erasures: ErasedImages | None = field(default=None, init=False)

    @classmethod
    def of_folder(
        cls, client: NodeApi | None, outbox: Outbox, folder: BatchFolder, draft: Draft, request: SubmitRequest
    ) -> Candidate:
        """Describe a batch that was just read. The request's data directory counts too, if `outbox` is elsewhere."""
        own = outbox if request.data_dir is None else Outbox.of(request.data_dir)
        return cls(
            client=client,
            outboxes=[outbox] if own.root == outbox.root else [outbox, own],
            draft=draft,
            records=folder.records,
            content=folder.content,
            describe=lambda at: folder.describe(folder.names[at]),
            has_new_images=request.has_new_images,
        )

    @classmethod
    def of_saved(cls, client: NodeApi, outbox: Outbox, batch: OutboxBatch, draft: Draft) -> Candidate:
        """Describe a batch in the outbox. This reads its files again, as far as they are still there."""
        records, listed = batch.records(), batch.file_list()
        attached = {file.digest for file in FileList.of(listed).attachments()} if listed else set()
        search = partial(search_files, images=set(records.file_hashes()), attached=attached)
        is_gone = draft.folder is None and not draft.is_list
        # A generator's own output has no crops, and files that must be uploaded have their own check.
        needs_search = draft.micro_batch == 0 and not draft.uploads_files
        return cls(
            client=client,
            outboxes=[outbox],
            draft=draft,
            records=records,
            content=PrivateContent() if draft.folder is None else search(Path(draft.path)),
            describe=lambda at: f"image {at + 1} of {draft.source}",
            is_unchecked=is_gone and needs_search and batch.predates_gate(),
        )

    @property
    def publishes_files(self) -> bool:
        return self.draft.publication is Publication.PUBLISHED and self.draft.with_objects

    @cached_property
    def pixel_hashes(self) -> list[bytes]:
        """Those of the registered images, in their order, followed by those of the attached images to be uploaded."""
        return [*self.records.pixel_hashes(), *(self.content.attached_images if self.publishes_files else ())]

    def name_of(self, at: int) -> str:
        """Return the name of the image at a position in `pixel_hashes`."""
        return (
            self.describe(at)
            if at < len(self.records)
            else self.content.attached_images[self.pixel_hashes[at]]
        )

    @cached_property
    def verdict(self) -> GeneratorVerdict:
        """What the batch's own records, and those of the folders that its images are in, say about their generators."""
        return GeneratorVerdict.of_all([self._own_verdict(), self.content.verdict])

    def _own_verdict(self) -> GeneratorVerdict:
        draft, saved = self.draft, None
        is_made_here = any(
            {"candidates", "checkpoint_sha256"} & dict(stage.details).keys() for stage in draft.stages
        )
        if not is_made_here:
            return GeneratorVerdict()
        for name in (BATCH_FILE, STAGE_FILE):
            with suppress(ExplainedError, ClientError, OSError, ValueError):
                content = draft.folder and parse_json(read_produced_file(draft.folder, name, FILE_BYTES_MAX))
                if isinstance(content, dict):
                    saved = content.get(VERDICT_FIELD)
                    break
        return GeneratorVerdict.of(saved, draft.stages)

    @cached_property
    def earlier(self) -> list[tuple[OutboxBatch, Draft]]:
        """Every readable batch of this data directory, including archived ones and those of marking clients."""
        found = []
        for batch in self._saved_batches():
            with suppress(CheckFailedError, OSError):
                found.append((batch, batch.draft()))
        return found

    def _saved_batches(self) -> Iterator[OutboxBatch]:
        for outbox in self.outboxes:
            yield from with_archived(outbox) if self.reads_archive else outbox.batches()
            for groups in outbox.root.glob("*/*/groups"):
                yield from Outbox(groups.parent).batches()

    def is_covered_by(self, batch: OutboxBatch, draft: Draft) -> bool:
        """Return whether an earlier batch has made its images as public as this one would, on the same network."""
        if not batch.is_signed or not self.is_on_network_of(draft):
            return False
        if draft.publication.openness < self.draft.publication.openness:
            return False
        return not (self.publishes_files and is_kept_back(batch))

    def is_on_network_of(self, draft: Draft) -> bool:
        return self.draft.network in {None, draft.network}

    async def statuses(self, client: NodeApi) -> Sequence[ImageStatus]:
        """Return what the node knows about each of `pixel_hashes`. It is asked only once."""
        if self._statuses is None:
            # In this order, an erasure that is mined between the two requests is still seen.
            self._waiting = await unconfirmed_erasures(client, self.outboxes[0])
            self._statuses = await _look_up(client, self.pixel_hashes)
        return self._statuses

    async def erasures(self) -> ErasedImages:
        """Return the images that an earlier erasure covers. The node is asked only once."""
        client, draft = self.client, self.draft
        if client is None or not (draft.publication is Publication.PUBLISHED or draft.is_encrypted):
            return ErasedImages()
        if self._erasures is None:
            found = (await self.statuses(client))[: len(self.records)]
            self._erasures = await find_erased(
                client, draft, self.records, found=found, waiting=self._waiting, describe=self.describe
            )
        return self._erasures


async def _look_up(client: NodeApi, hashes: Sequence[bytes]) -> list[ImageStatus]:
    """Look up hashes in bulk, in smaller requests if the line does not last for a large one."""
    found, size = list["ImageStatus"](), LOOK_UPS_PER_REQUEST
    while len(found) < len(hashes):
        some = hashes[len(found) : len(found) + size]
        try:
            answer = await client.find(some)
        except UnreachableError as error:
            if failure_of(error) is not Failure.DROPPED or len(some) <= LOOK_UPS_MIN:
                raise
            size = max(len(some) // 8, LOOK_UPS_MIN)
            continue
        if len(answer) != len(some):
            raise CheckFailedError(f"the node answered {len(answer)} of {len(some)} look-ups")
        found += answer
    return found


def is_kept_back(batch: OutboxBatch) -> bool:
    """Return whether a batch's last submission chose not to upload its files."""
    receipt = batch.receipt()
    upload = UploadResult.from_json(receipt["objects"]) if receipt else UploadResult()
    if upload.is_begun:
        return upload.files_state is UploadState.KEPT_BACK
    return not batch.draft().with_objects
