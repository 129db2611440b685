"""Receives attachments, images and statements that clients upload in pieces over slow connections."""

from contextlib import suppress

from aiohttp import web

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX, RecordedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, bad_request
from facechain.node.api.base.image_file_storage import storage_error
from facechain.node.api.base.limits import UNFINISHED_STATEMENTS_MAX
from facechain.node.api.base.parameters import path_hash, query_uint, read_body, read_hash
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.keys.image_encryption import is_encrypted_image
from facechain.system.files.file_sources import HEAD_BYTES

from .bulk_transfers import held_objects
from .server_config_and_context import context_of
from .upload_policy import UploadPolicy, waiting_batches


def read_piece(request: web.Request, data: bytes) -> tuple[RecordedFile, int]:
    """Validate the uploaded piece `data`. Return the file that it belongs to, and its offset in that file."""
    file, offset = _named_file(request, data), query_uint(request, "offset", 0, maximum=ATTACHMENT_BYTES_MAX)
    end = offset + len(data)
    # The first piece shows whether the file is an image, so no later one may change its beginning.
    if not data or end > file.size_bytes or end < min(file.size_bytes, HEAD_BYTES) or 0 < offset < HEAD_BYTES:
        expected = f"a piece within the file, with all or none of its first {HEAD_BYTES} bytes"
        raise bad_request("body", expected=expected, got=f"bytes {offset} to {end}")
    return file, offset


def _named_file(request: web.Request, data: bytes) -> RecordedFile:
    size_bytes = query_uint(request, "size", len(data), maximum=ATTACHMENT_BYTES_MAX)
    return RecordedFile(digest=path_hash(request, "hash"), size_bytes=size_bytes)


async def put_image_piece(request: web.Request) -> web.Response:
    """Store a piece of an image. An empty body only asks how much has arrived."""
    context, objects = context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    file, offset = read_piece(request, data) if data else (_named_file(request, data), 0)
    objects.check_size(file.size_bytes)
    waiting = waiting_batches(context, [file.digest])

    def check(snapshot: ChainSnapshot) -> None:
        policy = UploadPolicy(snapshot, waiting)
        if data and not offset:
            policy.check(file.digest, is_encrypted=is_encrypted_image(data))
        else:  # only the first piece shows whether the file is encrypted
            status = policy.status(file.digest)
            policy.check(file.digest, is_encrypted=status is not None and status.state is FileState.PRIVATE)

    await context.reader.view(check)
    try:
        received = await context.reader.transfer(lambda: objects.put_piece(file, offset, data))
    except OSError as error:
        raise storage_error(error, file.size_bytes) from error
    return web.json_response(
        {"hash": file.digest.hex(), "size_bytes": file.size_bytes, "received_bytes": received}
    )


async def put_statement_piece(request: web.Request) -> web.Response:
    """Handle `PUT /v1/statements/{id}`: keep a piece of a statement. An empty body only asks how much has arrived."""
    context, name = context_of(request), path_hash(request, "id")
    data = await read_body(request, context.config.read_body_seconds)
    offset = query_uint(request, "offset", 0, maximum=ATTACHMENT_BYTES_MAX)
    held, limit = context.statement_pieces.get(name, b""), context.node.chain.params.max_statement_bytes
    if offset > len(held):
        text = f"this node has {len(held):,} bytes of the statement, so the upload cannot continue at offset {offset:,}"
        raise ApiProblem(409, "wrong-offset", text, expected=len(held), got=offset)
    if offset + len(data) > limit:
        raise ApiProblem(
            413, "oversized", f"a statement must not be larger than {limit:,} bytes", expected=limit
        )
    if data:
        held = held[:offset] + data
        put_bounded(context.statement_pieces, name, held, UNFINISHED_STATEMENTS_MAX, refresh=True)
    return web.json_response({"received_bytes": len(held)})


def uploaded_statement(request: web.Request) -> bytes:
    """Return the assembled statement whose id is in the query parameter `uploaded`.

    Without that parameter, return empty bytes.
    """
    if (name := request.query.get("uploaded")) is None:
        return b""
    pieces, wanted = context_of(request).statement_pieces, read_hash(name, "uploaded")
    data = pieces.get(wanted, b"")
    with suppress(DecodeError):
        found = Statement.decode(data, max_bytes=len(data))
        is_whole = found.id == wanted and sha256(found.payload) == found.header.payload_hash
        if is_whole and found.has_valid_signature(context_of(request).node.chain.network_id):
            return data
    pieces.pop(wanted, None)
    raise ApiProblem(
        409, "wrong-offset", "this node does not have the statement's pieces; upload the statement again"
    )
