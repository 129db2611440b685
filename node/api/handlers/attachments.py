"""Accepts and serves a published batch's attached files: its labels, its file list and the listed files.

Each file is sent as an `application/octet-stream` download, so that no browser runs or displays it.

Every route asks `AttachmentAccess` whether the request may read or upload the files.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, Self

from aiohttp import web

from facechain.consensus.base.hashing import sha256
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import (
    ATTACHMENT_BYTES_MAX,
    FILES_PER_REQUEST,
    PACKED_BYTES,
    PIECE_BYTES,
    AttachmentKind,
    RecordedFile,
)
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.media.formats.identification import format_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, bad_request, batch_not_found
from facechain.node.api.base.http_caching import named_by
from facechain.node.api.base.image_file_storage import ImageFileStore, storage_error
from facechain.node.api.base.parameters import optional_uint, path_hash, read_body, read_hashes
from facechain.node.api.views.served_folder import ServedFolder, file_rule
from facechain.node.image_store.due.attachment_status import AttachingBatch, recorded_bytes_max
from facechain.node.image_store.due.label_status import parts_of
from facechain.node.wire.length_prefixed_files import join_objects, split_objects

from .batch_downloads import send_large_file
from .bulk_transfers import OCTETS, held_objects
from .folder_archive import checked_pieces
from .server_config_and_context import ApiContext, context_of
from .upload_policy import UploadPolicy, waiting_batches
from .uploaded_pieces import read_piece

_DOWNLOAD: Final = {"Content-Disposition": "attachment"}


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


async def get_batch_labels(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/labels`: send a batch's published labels, if they were uploaded to this node."""
    access, data = await AttachmentAccess.of(request), None
    digest, reader = access.labels().digest, access.context.reader
    if await access.served([digest]) and path_hash(request, "id") not in reader.hidden.ids():
        data = await reader.transfer(lambda: access.objects.get_labels(access.batch.id, digest))
    if data is None:
        raise access.lacking("the labels")
    headers = {"Content-Disposition": f'attachment; filename="{PUBLISHED_LABELS_FILE}"'}
    return web.Response(body=data, content_type=OCTETS, headers=headers | named_by(digest))


async def put_batch_labels(request: web.Request) -> web.Response:
    """Handle `PUT /v1/batches/{id}/labels`: store the file that the batch's clustering stage records."""
    data = await _body(request)
    if len(data) > FILE_BYTES_MAX:
        text = f"the labels file is {len(data):,} bytes, but the limit is {FILE_BYTES_MAX:,}"
        raise ApiProblem(413, "oversized", text, expected=FILE_BYTES_MAX, got=len(data))
    access = await AttachmentAccess.of(request)
    await access.check_wanted([recorded := access.labels()])
    if (sent := await access.context.reader.transfer(lambda: RecordedFile.of(data))) != recorded:
        text = "the body does not match the hash and size recorded in the batch's clustering stage"
        raise ApiProblem(422, "object-mismatch", text, expected=recorded.digest.hex(), got=sent.digest.hex())
    await access.check_not_refused(sent.digest, data)
    is_new = await access.store(
        lambda: access.objects.keep_labels(access.batch.id, sent.digest, data), len(data)
    )
    content = {"hash": recorded.digest.hex(), "size_bytes": len(data)}
    return web.json_response(content, status=201 if is_new else 200)


async def get_attachment(request: web.Request) -> web.StreamResponse:
    """Handle `GET /v1/batches/{id}/attachments/{hash}`: send a whole file or, with `offset`, one piece of it."""
    digest, offset = (
        path_hash(request, "hash"),
        optional_uint(request, "offset", maximum=ATTACHMENT_BYTES_MAX),
    )
    access, data = await AttachmentAccess.of(request), None
    stored, batch, transfer = access.objects.files.attached, access.batch.id, access.context.reader.transfer
    if await access.served([digest]):
        data = (
            b"" if digest == sha256(b"") else await transfer(lambda: stored.piece(batch, digest, offset or 0))
        )
    if data is None:
        raise access.lacking("this attachment")
    if offset is None and len(data) == PIECE_BYTES:
        return await send_large_file(request, checked_pieces(stored, batch, digest))
    return web.Response(body=data, content_type=OCTETS, headers=_DOWNLOAD | named_by(digest))


async def post_download_attachments(request: web.Request) -> web.Response:
    """Handle `POST /v1/batches/{id}/attachments/download`: send the small files with the given hashes, in order."""
    digests = await read_hashes(request, context_of(request).config.read_body_seconds, FILES_PER_REQUEST)
    access = await AttachmentAccess.of(request)
    served, stored, batch = await access.served(digests), access.objects.files.attached, access.batch.id

    def files() -> Iterator[bytes]:
        room_bytes = PIECE_BYTES
        for digest in digests:
            is_sent = digest in served and stored.size_of(batch, digest) <= room_bytes
            data = (stored.get(batch, digest) or b"") if is_sent else b""
            room_bytes -= len(data)
            yield data

    body = await access.context.reader.transfer(lambda: join_objects(files()))
    return web.Response(body=body, content_type=OCTETS, headers=_DOWNLOAD)


async def post_missing_attachments(request: web.Request) -> web.Response:
    """Handle `POST /v1/batches/{id}/attachments/missing`: list the files that must still be uploaded.

    The response gives the offset at which each upload continues. All other requested files are intact and on
    disk by then. If this node stores a file for another batch, the two batches share that copy.
    """
    files, access = _unpack(await _body(request)), await AttachmentAccess.of(request)
    await access.check_wanted(files)
    stored, batch = access.objects.files.attached, access.batch.id
    wanted = {file.digest: file for file in files if file.size_bytes}
    absent = await access.store(lambda: [digest for digest in wanted if not stored.check(batch, digest)], 0)
    withheld = await access.refused(absent)
    sources = await access.sources(absent, withheld)

    def settle() -> dict[str, int]:
        shared = {digest for digest, source in sources.items() if stored.share(source, batch, digest)}
        missing = set(absent) - shared
        stored.acknowledge(batch, wanted.keys() - missing)
        return {digest.hex(): stored.received_bytes(batch, wanted[digest]) for digest in missing}

    return web.json_response(
        {"missing": await access.store(settle, 0), "withheld": sorted(digest.hex() for digest in withheld)}
    )


async def post_attachments(request: web.Request) -> web.Response:
    """Handle `POST /v1/batches/{id}/attachments`: store many small files."""
    body, access = await _body(request), await AttachmentAccess.of(request)
    sent = split_objects(body, max_objects=FILES_PER_REQUEST, max_bytes=PIECE_BYTES)
    files = await access.context.reader.transfer(lambda: {sha256(data): data for data in sent if data})
    await access.check_wanted(
        [RecordedFile(digest=name, size_bytes=len(data)) for name, data in files.items()]
    )
    refused = await access.refused([digest for digest, data in files.items() if format_of(data) is not None])
    taken = {digest: data for digest, data in files.items() if digest not in refused}
    kept = await access.store(lambda: access.objects.keep_attachments(access.batch.id, taken), len(body))
    return web.json_response({"kept": kept, "refused": sorted(digest.hex() for digest in refused)})


async def put_attachment(request: web.Request) -> web.Response:
    """Handle `PUT /v1/batches/{id}/attachments/{hash}`: store one piece of a file."""
    data = await _body(request)
    file, offset = read_piece(request, data)
    access = await AttachmentAccess.of(request)
    await access.check_wanted([file])
    await access.check_not_refused(file.digest, b"" if offset else data)
    await access.store(lambda: access.objects.keep_piece(access.batch.id, file, offset, data), len(data))
    return web.json_response({"hash": file.digest.hex(), "received_bytes": offset + len(data)})


async def _body(request: web.Request) -> bytes:
    return await read_body(request, context_of(request).config.read_body_seconds)


def _unpack(body: bytes) -> Sequence[RecordedFile]:
    if len(body) % PACKED_BYTES or not 0 < len(body) <= FILES_PER_REQUEST * PACKED_BYTES:
        raise bad_request(
            "body", expected=f"1 to {FILES_PER_REQUEST} entries of {PACKED_BYTES} bytes", got=len(body)
        )
    files = [RecordedFile.unpack(body[at : at + PACKED_BYTES]) for at in range(0, len(body), PACKED_BYTES)]
    if (total := sum(file.size_bytes for file in files)) > ATTACHMENT_BYTES_MAX:
        raise bad_request("body", expected=f"files of at most {ATTACHMENT_BYTES_MAX} bytes in all", got=total)
    return files
