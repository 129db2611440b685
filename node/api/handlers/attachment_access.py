"""Decides whether a request may read or upload a batch's attached files.

All routes for labels and attachments use this module.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Self

from aiohttp import web

from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.formats.identification import format_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, batch_not_found
from facechain.node.api.base.image_file_storage import ImageFileStore, storage_error
from facechain.node.api.base.parameters import path_hash
from facechain.node.api.views.served_folder import ServedFolder, file_rule
from facechain.node.image_store.due.attachment_status import AttachingBatch, recorded_bytes_max
from facechain.node.image_store.due.label_status import parts_of

from .bulk_transfers import held_objects
from .server_config_and_context import ApiContext, context_of
from .upload_policy import UploadPolicy, waiting_batches


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachmentAccess:
    """Gives one request access to the attached files of the batch that it names.

    The batch may be on the chain or in the mempool. The methods raise `ApiProblem`.
    """

    context: ApiContext
    objects: ImageFileStore
    batch: AttachingBatch

    @classmethod
    async def of(cls, request: web.Request) -> Self:
        named, context, objects = path_hash(request, "id"), context_of(request), held_objects(request)
        # The mempool is read first, so that a statement which is mined in between is not missed.
        waiting, pool = dict[bytes, Statement](), context.node.pool
        if (pending := pool.get_by_id(named)) is not None and (header := pending.header.batch) is not None:
            found = map(pool.get_by_id, (named, header.model, header.clustering))
            waiting = {statement.id: statement for statement in found if statement is not None}
        batch = await context.reader.view(lambda snapshot: _read(snapshot, named, waiting))
        if batch is None:
            raise batch_not_found(named)
        return cls(context=context, objects=objects, batch=batch)

    def labels(self) -> RecordedFile:
        """Return the batch's file of published labels."""
        if (recorded := self.batch.recorded.get(AttachmentKind.LABELS)) is None:
            raise ApiProblem(
                404, "labels-not-published", f"batch {self.batch.id.hex()} has no published labels"
            )
        return recorded

    def lacking(self, what: str) -> ApiProblem:
        """Return the 404 error for a file that this node does not have or does not serve."""
        text = f"this node does not have {what} of batch {self.batch.id.hex()}; try a mirror, or the node it was submitted to"
        return ApiProblem(404, "object-not-available", text)

    async def served(self, digests: Collection[bytes]) -> set[bytes]:
        """Return the hashes of the files that this node may serve. The files need not be stored."""

        def decide(snapshot: ChainSnapshot) -> set[bytes]:
            rule = file_rule(snapshot, self.objects)
            served = {item for item in digests if rule.serves(item, self.batch)}
            self._check_standing(snapshot, set(digests) - served)
            return served

        return await self.context.reader.view(decide)

    async def check_wanted(self, files: Sequence[RecordedFile]) -> None:
        """Raise `ApiProblem` unless the batch may attach all of these files.

        Each file must be recorded in the batch's stage or in its file list. The files of a withdrawn or
        erased batch are refused.
        """
        digests = [file.digest for file in files]
        await self.context.reader.view(lambda snapshot: self._check_standing(snapshot, digests))
        await self.context.reader.transfer(lambda: self._check_recorded(files))

    def _check_standing(self, snapshot: ChainSnapshot, digests: Collection[bytes]) -> None:
        for kind in set(map(self.batch.kind_of, digests)):
            if kind not in self.batch.recorded:
                raise ApiProblem(404, "not-attached", f"batch {self.batch.id.hex()} has no such attachment")
            if (gone := self.batch.why_gone(snapshot.chain, snapshot.files, kind)) is not None:
                raise ApiProblem(410, str(gone), _why_gone(gone, kind))

    def _check_recorded(self, files: Sequence[RecordedFile]) -> None:
        for kind in {self.batch.kind_of(file.digest) for file in files}:
            size_bytes, limit = (
                self.batch.recorded[kind].size_bytes,
                recorded_bytes_max(kind),
            )
            if size_bytes > limit:
                text = f"the recorded file is {size_bytes:,} bytes, but the limit is {limit:,}"
                raise ApiProblem(413, "oversized", text, expected=limit, got=size_bytes)
        others = [file for file in files if file not in self.batch.recorded.values()]
        if others and (listed := self.batch.recorded.get(AttachmentKind.FILE_LIST)) is not None:
            others = ServedFolder(attaching=self.batch, recorded=listed, objects=self.objects).unlisted(
                others
            )
        if others:
            text = "neither the batch's stage nor a valid file list on this node lists a file with this hash and size"
            raise ApiProblem(422, "object-mismatch", text, got=others[0].digest.hex())

    async def refused(self, images: Sequence[bytes]) -> set[bytes]:
        """Return the hashes that the batch must not attach, assuming that the files are images."""
        waiting = waiting_batches(self.context, images)

        def decide(snapshot: ChainSnapshot) -> set[bytes]:
            status, rule = UploadPolicy(snapshot, waiting).status, file_rule(snapshot, self.objects)
            closed = {item for item in images if rule.withholds_if_image(self.batch, item, status(item))}
            return closed.union(filter(self.objects.hides, images))

        return await self.context.reader.view(decide)

    async def check_not_refused(self, digest: bytes, start: bytes) -> None:
        """Raise `ApiProblem` 403 if the file is an image that the batch must not attach.

        The file counts as an image if `start`, or the data already stored, begins like an image.
        """
        stored = partial(self.objects.files.attached.is_image, self.batch.id, digest)
        is_image = format_of(start) is not None or await self.context.reader.transfer(stored)
        if is_image and await self.refused([digest]):
            text = f"the image {digest.hex()} is erased, withdrawn, hidden or not published"
            raise ApiProblem(403, "image-withheld", text)

    async def sources(self, digests: Collection[bytes], refused: Collection[bytes]) -> dict[bytes, bytes]:
        """Map each file's hash to another batch that has the file, so that the two can share one copy.

        See `FileRule.sources` for the conditions.
        """
        return await self.context.reader.view(
            lambda snapshot: file_rule(snapshot, self.objects).sources(self.batch, digests, refused)
        )

    async def store[T](self, write: Callable[[], T], size_bytes: int) -> T:
        """Run a function that writes to the disk."""
        try:
            return await self.context.reader.transfer(write)
        except OSError as error:
            raise storage_error(error, size_bytes) from error


def _read(snapshot: ChainSnapshot, part: bytes, waiting: Mapping[bytes, Statement]) -> AttachingBatch | None:
    return AttachingBatch.read(snapshot.chain, parts_of(snapshot.chain, snapshot.catalogue, part), waiting)


def _why_gone(state: FileState, kind: AttachmentKind) -> str:
    if kind is not AttachmentKind.LABELS:
        return f"the batch's file list and attachments were {state}, so nodes no longer serve them"
    if state is FileState.ERASED:
        return "an image in the batch was erased, so nodes no longer keep the batch's labels"
    return "the batch or its clustering stage was withdrawn, so nodes no longer serve its labels"
