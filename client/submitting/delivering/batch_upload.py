"""Uploads what a batch has besides its statements: its file list, images or thumbnails, labels, attachments and model.

A failure is noted in the result and not raised, because the registration stands without the files. The remaining
steps are still tried, unless the line is down.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.base.failures import FileChanged
from facechain.client.submitting.removals.attachment_erasure import erasure_name
from facechain.client.submitting.removals.shared_images import RemovedImages
from facechain.client.submitting.uploads.attachment_upload import (
    PublishedFiles,
    send_folder,
    send_list,
    send_model,
)
from facechain.client.submitting.uploads.file_upload import Progress, send_objects, send_references
from facechain.client.submitting.uploads.label_upload import send_labels
from facechain.client.submitting.uploads.upload_result import (
    KEPT_BACK,
    LABELS_ERASED,
    NOT_PUBLISHED,
    PRIVATE,
    PUBLISHED_EARLIER,
    UploadResult,
    UploadState,
)
from facechain.consensus.base.steps import Step, StepKind
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import Disclosure
from facechain.node.settings.last_start import is_own_api
from facechain.system.data_dir import DataDir

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.consensus.base.signing import LedgerKey

    from .prepared_batch import BatchProgress, PreparedBatch

NO_PREVIEWS: Final = (
    "no comparison copies were sent, because the node is not this data directory's own. Without them, it cannot "
    "confirm a visual match. If its operator may see the images, submit them again with --disclose previews"
)
_INTERRUPTED: Final = "the upload was interrupted"


@dataclass(kw_only=True)
class BatchUpload:
    """The uploads of one batch whose statements the node has. `result` is valid even if `run` is cancelled."""

    client: NodeApi
    batch: PreparedBatch
    progress: BatchProgress
    """The ids of the statements, and the list to which warnings are added."""
    folder: BatchFolder | None
    upload: bool | None
    """Whether to upload the image files. None keeps the choice of the last submission."""
    author: Callable[[], LedgerKey]
    on_progress: Progress
    result: UploadResult = field(init=False)
    listed: PublishedFiles | None = field(init=False)

    def __post_init__(self) -> None:
        data = (None if self.folder is None else self.folder.file_list) or self.batch.saved.file_list()
        self.listed = None if data is None else PublishedFiles(data, self._path)
        self.result = self.batch.earlier_upload

    @property
    def _path(self) -> Path:
        return Path(self.batch.draft.path) if self.folder is None else self.folder.path

    @property
    def _is_repeat(self) -> bool:
        """Whether these images were registered before. If so, some may have been erased or withdrawn since."""
        if (
            self.batch.was_signed
            or self.batch.was_complete
            or any(item.reused for item in self.progress.parts)
        ):
            return True
        return any(item != RemovedImages() for item in self.progress.removed.values())

    def _removed(self) -> frozenset[bytes]:
        """Return the files whose images the node lists as withdrawn or erased, even before the batch is mined."""
        found = (
            item.files(self.batch.parts[at].payload.records) for at, item in self.progress.removed.items()
        )
        return frozenset[bytes]().union(*found)

    async def run(self) -> None:
        """Upload the images. A file list goes before them, so that no early reader gets them without their paths."""
        listed, first = self.listed, self.progress.parts[0].id
        if self.batch.draft.file_list is None or first is None:
            await self._send_objects()
            is_published = self.progress.reused_publication is Publication.PUBLISHED
            if is_published and self.result.files_state is UploadState.NONE_DUE:
                self.result = replace(self.result, skipped=PUBLISHED_EARLIER)
            await self._send_model()
            return
        if listed is None:
            lost = FileChanged(
                "the outbox has lost the file list",
                advice=Step("repeat the original command with --upload-only", kind=StepKind.REPEATS),
            )
            await self._send_images_only(lost.message)
            self.result = replace(self.result, attachments_failed=True).after(lost)
            return
        with closing(listed):
            if await in_thread(self._are_attachments_erased):
                await self._send_images_only("they were erased")
                return
            try:
                with suppress(ClientError):  # `send_folder` tries again, and reports it
                    await send_list(self.client, first, listed)
                await self._send_objects()
            finally:
                self.result = replace(self.result, attachments=_INTERRUPTED, attachments_failed=True)
            if self.result.is_line_down:
                return
            self.result, warning = await send_folder(
                self.client, self.progress.parts[0].id or first, listed, self.result, self.on_progress
            )
        self.progress.warnings += filter(None, (warning,))

    async def _send_images_only(self, reason: str) -> None:
        await self._send_objects()
        self.result = replace(self.result, attachments=f"not uploaded: {reason}")
        self.progress.warnings.append(f"the file list and the attachments were {self.result.attachments}")

    def _are_attachments_erased(self) -> bool:
        erased = self.batch.erased()
        return erasure_name(self.batch.saved) in erased or all(
            part.records_root in erased for part in self.batch.parts
        )

    async def _send_model(self) -> None:
        model, first = self.batch.draft.published_model, self.progress.parts[0].id
        if model is None or first is None:
            return
        self.result = replace(self.result, attachments=_INTERRUPTED, attachments_failed=True)
        if await in_thread(self._are_attachments_erased):
            self.result = replace(
                self.result, attachments="not uploaded: it was erased", attachments_failed=False
            )
            return
        if self.result.is_line_down:
            return
        self.result, warning = await send_model(
            self.client, first, model, folder=self._path, images=self.result, on_progress=self.on_progress
        )
        self.progress.warnings += filter(None, (warning,))

    async def _send_objects(self) -> None:
        draft = self.batch.draft
        # The draft has the choice of the first submission, and a later one may have changed it.
        was_wanted = draft.with_objects
        if self.result.is_begun:
            was_wanted = self.result.files_state is not UploadState.KEPT_BACK
        wanted = was_wanted if self.upload is None else self.upload
        leaves = draft.public or draft.is_encrypted
        if not leaves or not wanted:
            self.result = UploadResult(skipped=KEPT_BACK if leaves else PRIVATE)
            return
        paths = await in_thread(self.batch.saved.paths) if self.folder is None else []
        erased = frozenset(await in_thread(self.batch.erased))
        erased = erased.union(
            *(part.payload.records.file_hashes() for part in self.batch.parts if part.records_root in erased)
        )
        if draft.publication is Publication.UNPUBLISHED:
            if not await in_thread(self._may_send_previews):
                self.result = UploadResult(skipped=NOT_PUBLISHED, references=0)
                self.progress.warnings.append(NO_PREVIEWS)
                return
            files = frozenset(self.batch.saved.records().file_hashes()) - erased - self._removed()
            sent = await send_references(
                self.client, draft, files, self.folder, self.author(), is_repeat=self._is_repeat, paths=paths
            )
            self.result = UploadResult.from_json(sent)
            return
        self.result = UploadResult(failed=len(self.batch.saved.records()), skipped=_INTERRUPTED)
        sent = await send_objects(
            self.client,
            draft,
            self.batch.saved.records(),
            self.folder,
            self.on_progress,
            content_key=await in_thread(self._content_key) if draft.is_encrypted else None,
            erased=erased,
            listed=self.listed,
            paths=paths,
            is_repeat=self._is_repeat,
            known_removed=self._removed(),
        )
        self.result = UploadResult.from_json(sent).with_refusals_as_failure()
        await self._send_labels(erased)

    def _may_send_previews(self) -> bool:
        """Return whether the node may see small copies of unpublished images, as only the author's own may by default."""
        if Disclosure.PREVIEWS in self.batch.draft.disclose:
            return True
        return is_own_api(DataDir(root=self.batch.outbox.data_dir), self.client.api)

    async def _send_labels(self, erased: frozenset[bytes]) -> None:
        """Upload the labels that the batch publishes, unless one of its files is among the `erased`."""
        recorded, first = self.batch.draft.published_labels, self.progress.parts[0].id
        if recorded is None or first is None:
            return
        images = self.result
        if erased.isdisjoint((erasure_name(self.batch.saved), *self.batch.saved.records().file_hashes())):
            self.result = replace(images, labels=f"not uploaded, because {_INTERRUPTED}", labels_failed=True)
            if images.is_line_down:
                return
            self.result = await send_labels(self.client, first, recorded, self._path, images)
        else:
            self.result = replace(images, labels=LABELS_ERASED)
        if self.result.labels_state is not UploadState.HELD:
            self.progress.warnings.append(f"the published labels were {self.result.labels}")

    def _content_key(self) -> bytes:
        from facechain.node.keys.image_encryption import content_key

        return content_key(self.author(), self.batch.draft.manifest_hash)
