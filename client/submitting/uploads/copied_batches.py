"""Finds the registered batches whose files are in a folder or archive, for `submit --upload-only`.

A fetched copy names its batch. The author's own folder does not, and the key that signed it may be lost, so
batches are also looked up by their images.

The node's answers are not verified, and need not be. The node is sent only files whose hashes it already
knows, and it accepts only files that an author has signed.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError, RefusedError
from facechain.client.base.low_level_client import LOOK_UPS_PER_REQUEST, NodeApi
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_records, stage_details
from facechain.client.submitting.lookups.publication import publication_of
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile, recorded_files
from facechain.media.dataset.file_list import FileList, ListedFile
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_model import NAME_DETAIL
from facechain.media.files.listed_paths import OWN_LIST
from facechain.system.errors import FileRejected

from .label_upload import state_of
from .upload_result import UploadState

if TYPE_CHECKING:
    from facechain.client.batch.hashed_copy import HashedCopy
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch


@dataclass(kw_only=True, eq=False)
class CopiedBatch:
    """A registered batch of which the copy has some files."""

    parts: tuple[bytes, ...]
    author: bytes
    height: int
    group: bytes
    publication: Publication
    details: tuple[tuple[str, str], ...]
    """The details of the clustering stage, which records the attached files."""
    images: list[bytes]
    """The file hash of each record."""
    is_named: bool = False
    """Whether a registration file in the copy names the batch."""
    saved: OutboxBatch | None = None
    """The batch's entry in the user's outbox, if it was submitted from there."""
    recorded: list[ListedFile] = field(default_factory=list)
    """The files that the clustering stage records: the file list, the labels and the model."""
    listed: list[ListedFile] = field(default_factory=list)
    """The attachments on the file list. Empty if the list was not found."""
    texts: dict[bytes, bytes] = field(default_factory=dict)
    """The bytes of the file list and the labels, by hash, if they were found."""
    gone: dict[str, UploadState] = field(default_factory=dict)
    """The recorded files that were erased or withdrawn, by name."""

    @cached_property
    def hashes(self) -> frozenset[bytes]:
        """The hashes of the batch's images and known attachments."""
        return frozenset((*self.images, *(file.digest for file in (*self.recorded, *self.listed))))


class BatchSearch:
    """Asks a node which of its batches registered the images in a local copy of a data set."""

    def __init__(
        self,
        client: NodeApi,
        copy: HashedCopy,
        outbox: Outbox,
        attach: Sequence[str],
        register: Sequence[str],
    ) -> None:
        """Prepare the search.

        `attach` and `register` are the file name patterns that the author gave to `submit --attach` and
        `--register`. They are empty unless the user repeats them.
        """
        self._client, self._copy, self._outbox, self._patterns = client, copy, outbox, (attach, register)
        self._found: dict[bytes, CopiedBatch] = {}
        self._seen_parts: set[bytes] = set()

    async def run(self) -> list[CopiedBatch]:
        """Return every batch that registers one of the copy's images or that the copy names, oldest first."""
        await self._look_up_images()
        for named in await in_thread(lambda: list(self._copy.registrations())):
            await self._add(named.parts[0])
            for batch in self._found.values():
                batch.is_named |= named.parts[0] in batch.parts
        return sorted(self._found.values(), key=lambda batch: batch.height)

    async def _look_up_images(self) -> None:
        """Look up the batches that register the copy's images. Skip the images of batches already found."""
        pending = sorted(self._copy.images)
        while pending:
            asked, pending = pending[:LOOK_UPS_PER_REQUEST], pending[LOOK_UPS_PER_REQUEST:]
            known = len(self._found)
            for image in await self._client.find(asked):
                if image.claims and not self._is_known(image.hash):
                    for registration in await self._client.file_registrations(image.hash):
                        if registration.batch is not None:
                            await self._add(registration.batch)
            if len(self._found) > known:
                pending = [digest for digest in pending if not self._is_known(digest)]

    def _is_known(self, digest: bytes) -> bool:
        return any(digest in batch.hashes for batch in self._found.values())

    async def _add(self, part: bytes) -> None:
        if part in self._seen_parts:
            return
        parts = await all_parts(self._client, part) or (part,)
        self._seen_parts.update(parts)
        try:
            batch = await _read_batch(self._client, parts)
        except NotFoundError:  # the node has pruned the batch, or has never had it
            return
        if batch is None:
            return
        batch.saved = await in_thread(self._saved_batch, parts[0])
        if batch.publication is Publication.PUBLISHED:
            await self._add_attachments(batch)
        self._found[parts[0]] = batch

    def _saved_batch(self, first_part: bytes) -> OutboxBatch | None:
        """Return the outbox's newest batch with this first part."""
        return next((batch for batch, _ in reversed(BatchIndex(self._outbox).with_any([first_part]))), None)

    async def _add_attachments(self, batch: CopiedBatch) -> None:
        """Note the files that the batch's stage records, which of them are gone, and what its file list names."""
        names = {
            AttachmentKind.FILE_LIST: OWN_LIST,
            AttachmentKind.LABELS: PUBLISHED_LABELS_FILE,
            AttachmentKind.MODEL: dict(batch.details).get(NAME_DETAIL, "the model"),
        }
        for kind, content in recorded_files(batch.details).items():
            file = ListedFile(names[kind], content.digest, content.size_bytes, is_image=False)
            batch.recorded.append(file)
            try:
                await self._client.missing_attachments(batch.parts[0], [content])
            except ClientError as error:
                if state_of(error) not in {UploadState.NONE_DUE, UploadState.WITHDRAWN}:
                    raise
                batch.gone[file.path] = state_of(error)
            if kind is AttachmentKind.MODEL:
                continue
            data = await in_thread(self._copy.recorded_text, content, file.path)
            if kind is AttachmentKind.FILE_LIST and (data := data or await self._find_list(batch, content)):
                with suppress(FileRejected):  # the node takes no attachment of a malformed list either
                    batch.listed = await in_thread(list, FileList.of(data).attachments())
            if data is not None:
                batch.texts[file.digest] = data

    async def _find_list(self, batch: CopiedBatch, recorded: RecordedFile) -> bytes | None:
        """Get a file list that is not in the copy: from the outbox, from the node, or by writing it again."""
        with suppress(CheckFailedError, OSError):
            if batch.saved is not None and (data := await in_thread(batch.saved.file_list)):
                return recorded.original(data)
        with suppress(NotFoundError, RefusedError, CheckFailedError):
            return await download_list(self._client, batch.parts[0], recorded)
        if not self._copy.images.issuperset(batch.images):
            return None
        return await in_thread(self._copy.rebuilt_list, recorded, batch.images, *self._patterns)


async def _read_batch(client: NodeApi, parts: tuple[bytes, ...]) -> CopiedBatch | None:
    """Download a batch's records and details. Return None unless `parts` begins with the first part of a batch."""
    status = await client.statement(parts[0])
    header = status.content.get("batch")
    if not isinstance(header, dict) or header.get("part_index"):
        return None
    return CopiedBatch(
        parts=parts,
        author=bytes.fromhex(status.content["author"]),
        height=status.height or 0,
        group=bytes.fromhex(header["group"]),
        publication=await publication_of(client, header),
        details=await stage_details(client, header, "clustering"),
        images=[
            digest for part in parts for digest in (await registered_records(client, part)).file_hashes()
        ],
    )
