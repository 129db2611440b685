"""Handles uploads and downloads of many image files at once, because a request costs more than reading a small file.

Files are identified only by their hash, so a client resumes an interrupted upload by asking which are still
missing.
"""

import time
from collections.abc import Iterator, Sequence
from typing import Final

from aiohttp import web

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.node.api.base.error_responses import ApiProblem, bad_request, problem_of
from facechain.node.api.base.image_file_storage import ImageFileStore, storage_error
from facechain.node.api.base.limits import OBJECTS_PER_REQUEST_MAX
from facechain.node.api.base.parameters import read_body, read_hashes
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.keys.image_encryption import is_encrypted_image
from facechain.node.wire.length_prefixed_files import join_objects, split_objects

from .server_config_and_context import context_of
from .upload_policy import UploadPolicy, waiting_batches

OCTETS: Final = "application/octet-stream"

FILES_MAX: Final = 256
RESPONSE_BYTES: Final = 2**21
"""No file is added to a response of this size, which bounds the memory that one request takes."""
RESPONSE_SECONDS: Final = 2.0
"""No file is added after this time, so that a slow bucket does not make the client time out."""


def held_objects(request: web.Request) -> ImageFileStore:
    """Return the node's image store. Raises `ApiProblem` 404 if this node stores no images."""
    objects = context_of(request).objects
    if objects is None:
        raise ApiProblem(404, "objects-disabled", "this node stores no images; use another node")
    return objects


async def post_missing_objects(request: web.Request) -> web.Response:
    """Handle `POST /v1/objects/missing`: tell a client which of its image files this node still needs.

    The request body is a sequence of 32-byte file hashes. The response repeats those whose files have not
    been uploaded.
    """
    context, objects = context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    if not data or len(data) % HASH_BYTES:
        raise bad_request(
            "hashes", expected=f"one or more hashes of {HASH_BYTES} bytes", got=f"{len(data)} bytes"
        )
    digests = [data[at : at + HASH_BYTES] for at in range(0, len(data), HASH_BYTES)]
    here = await context.reader.run(lambda: objects.uploaded(digests))
    missing = b"".join(digest for digest in digests if digest not in here)
    return web.Response(body=missing, content_type=OCTETS)


async def post_objects(request: web.Request) -> web.Response:
    """Handle `POST /v1/objects`: store many image files from one request.

    Each file must belong to a batch on the chain or in the mempool. If a file is rejected, the files before
    it are still stored, and the response is that file's error.
    """
    context, objects = context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    if not data:
        raise bad_request("body", expected="one image or more", got="nothing")
    try:
        files = split_objects(data, max_objects=OBJECTS_PER_REQUEST_MAX, max_bytes=objects.max_file_bytes)
        digests = await context.reader.run(lambda: [sha256(file) for file in files])
        waiting = waiting_batches(context, digests)
        async with context.keeping:
            accepted, refusal = await context.reader.view(
                lambda snapshot: _accept(UploadPolicy(snapshot, waiting), digests, files)
            )
            kept = await context.reader.transfer(lambda: objects.keep_all(accepted))
    except ConsensusError as error:
        raise problem_of(error) from error
    except OSError as error:
        raise storage_error(error, len(data)) from error
    if refusal is not None:
        raise refusal
    return web.json_response({"kept": kept, "known": len(files) - kept})


def _accept(
    acceptance: UploadPolicy, digests: Sequence[bytes], files: Sequence[bytes]
) -> tuple[list[tuple[bytes, bytes]], ApiProblem | None]:
    """Check uploaded files in order, stopping at the first that is rejected.

    Returns the accepted files as `(hash, bytes)`, and the error for the rejected file or None.
    """
    accepted: list[tuple[bytes, bytes]] = []
    for digest, data in zip(digests, files, strict=True):
        try:
            acceptance.check(digest, is_encrypted=is_encrypted_image(data))
        except ApiProblem as refusal:
            return accepted, refusal
        accepted.append((digest, data))
    return accepted, None


async def post_download_objects(request: web.Request) -> web.Response:
    """Handle `POST /v1/objects/download`: return the stored files with the given hashes, in order."""
    context = context_of(request)
    digests = await read_hashes(request, context.config.read_body_seconds, FILES_MAX)
    body = await context.reader.transfer(lambda: join_objects(_read_files(context.objects, digests)))
    return web.Response(body=body, content_type=OCTETS)


def _read_files(objects: ImageFileStore | None, digests: Sequence[bytes]) -> Iterator[bytes]:
    size_bytes, deadline = 0, time.monotonic() + RESPONSE_SECONDS
    try:
        for found in [None] * len(digests) if objects is None else objects.get_each(digests):
            data = found or b""
            yield data
            size_bytes += len(data)
            if size_bytes >= RESPONSE_BYTES or time.monotonic() > deadline:
                return
    except StorageUnavailable:
        if not size_bytes:  # otherwise the client gets what was read, and asks for the rest
            raise
