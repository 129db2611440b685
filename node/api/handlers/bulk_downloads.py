"""Serves many image files in one response, because a request costs more than reading a small file."""

import time
from collections.abc import Iterator, Sequence
from typing import Final

from aiohttp import web

from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.parameters import read_hashes
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.wire.length_prefixed_files import join_objects

from .server_config_and_context import context_of

FILES_MAX: Final = 256
RESPONSE_BYTES: Final = 2**21
"""No file is added to a response of this size, which bounds the memory that one request takes."""
RESPONSE_SECONDS: Final = 2.0
"""No file is added after this time, so that a slow bucket does not make the client time out."""


async def post_download_objects(request: web.Request) -> web.Response:
    """Handle `POST /v1/objects/download`: return the stored files with the given hashes, in order."""
    context = context_of(request)
    digests = await read_hashes(request, context.config.read_body_seconds, FILES_MAX)
    body = await context.reader.transfer(lambda: join_objects(_read_files(context.objects, digests)))
    return web.Response(body=body, content_type="application/octet-stream")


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
