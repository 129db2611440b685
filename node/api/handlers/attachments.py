"""Accepts and serves a published batch's attached files: its labels, its file list and the listed files.

Each file is sent as an `application/octet-stream` download, so that no browser runs or displays it.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from aiohttp import web

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import (
    ATTACHMENT_BYTES_MAX,
    FILES_PER_REQUEST,
    PACKED_BYTES,
    PIECE_BYTES,
    RecordedFile,
)
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.media.formats.identification import format_of
from facechain.node.api.base.error_responses import ApiProblem, bad_request
from facechain.node.api.base.http_caching import named_by
from facechain.node.api.base.parameters import optional_uint, path_hash, read_body, read_hashes
from facechain.node.wire.length_prefixed_files import join_objects, split_objects

from .attachment_access import AttachmentAccess
from .batch_downloads import send_large_file
from .bulk_transfers import OCTETS
from .folder_archive import checked_pieces
from .server_config_and_context import context_of
from .uploaded_pieces import read_piece

_DOWNLOAD: Final = {"Content-Disposition": "attachment"}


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
