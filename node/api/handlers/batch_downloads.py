"""Handles the routes that send a whole batch: as a zip, as its table, or as its proof file.

Each is made while it is sent, and only as fast as the client reads. Only a few run at a time, in their own lane.
"""

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from aiohttp import web

from facechain.media.dataset.layout import METADATA_FILE, PROOF_FILE, ZIP_FILE
from facechain.node.api.base.download_places import Download, Visitor
from facechain.node.api.base.error_responses import ApiProblem, try_again
from facechain.node.api.base.lanes import Lane, in_lane
from facechain.node.api.base.parameters import path_hash
from facechain.node.api.views.batch_parts import linked_parts
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable

from .batch_contents import END_OF_IMAGES, BatchContents, Refusal, batch_contents, batch_table, proven_batch
from .cors import set_sharing_headers
from .data_set_handlers import link_to
from .server_config_and_context import SECURITY_HEADERS, ApiContext, context_of

PROOFS_AT_ONCE: Final = 16
"""Proof files have their own limit, because a page offers them when no further zip can be sent."""
STEP_BYTES: Final = 2**20
STEP_SECONDS: Final = 0.5
"""A thread works on a download for this long, or for this many bytes. A node that stops waits for it."""
WRITE_BYTES: Final = 2**18
WRITE_SECONDS: Final = 60.0
"""Time allowed per `WRITE_BYTES`. A client that keeps this rate is not dropped while slots are free."""
BUFFERED_WRITES: Final = 16
"""A single write may wait this many times `WRITE_SECONDS`.

The buffers of sockets and proxies accept new data only in large steps.
"""
CHECK_SECONDS: Final = 5.0
"""How often a download checks whether its batch was withdrawn or hidden. Single images are checked after the last one."""
HELD_BACK_BYTES: Final = 2
"""This much of each step waits for the next. A cut file so ends within an entry or a line, where every reader notices."""
NAME_DIGITS: Final = 12
REFUSAL_PARAMETER: Final = "download"
"""The query parameter that tells a batch's page why a download was refused."""

_log = logging.getLogger(__name__)


async def get_batch_zip(request: web.Request) -> web.StreamResponse:
    """Handle `GET /v1/batches/{id}/dataset.zip`: send the folder that `fetch` would write."""
    context, batch = context_of(request), path_hash(request, "id")
    try:
        with _running(request, ZIP_FILE) as download:
            contents, limit = await batch_contents(context, batch), context.config.download_portraits_max
            if (count := len(contents.lacking)) > limit:
                text = (
                    f"this node would have to regenerate {count:,} portraits, but its limit is {limit:,}; "
                    "use `facechain fetch` to generate them on your machine"
                )
                raise ApiProblem(403, Refusal.TOO_MANY, text, expected=limit, got=count)
            pieces = contents.archive(str(link_to(request, contents.batch.id)))
            return await _send(
                request, download, pieces, zip_name(contents.batch.id), "application/zip", contents=contents
            )
    except ApiProblem as problem:
        return _to_page(request, batch, problem)


async def get_batch_table(request: web.Request) -> web.StreamResponse:
    """Handle `GET /v1/batches/{id}/metadata.jsonl`: send the table of the batch's zip."""
    context, batch = context_of(request), path_hash(request, "id")
    try:
        with _running(request, METADATA_FILE) as download:
            contents, pieces = await batch_table(context, batch)
            return await _send(
                request, download, pieces, METADATA_FILE, "application/jsonl", contents=contents
            )
    except ApiProblem as problem:
        return _to_page(request, batch, problem)


async def get_batch_proof(request: web.Request) -> web.StreamResponse:
    """Handle `GET /v1/batches/{id}/batch.fcproof`: send the proof file of the whole batch."""
    context, batch = context_of(request), path_hash(request, "id")
    with _running(request, PROOF_FILE) as download:
        data = await context.reader.view(
            lambda snapshot: proven_batch(snapshot, context, linked_parts(snapshot, batch))[1].data
        )
        return await _send(request, download, iter((data,)), PROOF_FILE, "application/octet-stream")


async def send_large_file(request: web.Request, pieces: Iterator[bytes]) -> web.StreamResponse:
    """Stream an attachment, using one of the download slots for zips.

    The response sets no file name, so that the link to the attachment can supply the name.
    """
    with _running(request, ZIP_FILE) as download:
        return await _send(request, download, pieces, "", "application/octet-stream")


def zip_name(batch: bytes) -> str:
    """Return the name under which a browser saves a batch's zip. It has no text of the author."""
    return f"batch-{batch.hex()[:NAME_DIGITS]}.zip"


def why_no_download(context: ApiContext) -> Refusal | None:
    """Return why a new visitor cannot download a zip or table now, or None if the visitor can."""
    if not (limit := context.config.downloads_at_once):
        return Refusal.OFF
    return None if context.load.downloads.has_room(limit) else Refusal.BUSY


@contextmanager
def _running(request: web.Request, name: str) -> Iterator[Download]:
    """Reserve a download slot for the file `name` during the `with` block.

    Raises `ApiProblem` if no slot is available.
    """
    context = context_of(request)
    places, limit = context.load.downloads, context.config.downloads_at_once
    if name == PROOF_FILE:
        places, limit = context.load.proof_downloads, PROOFS_AT_ONCE
    if not limit:
        raise ApiProblem(403, Refusal.OFF, "this node does not offer downloads; use `facechain fetch`")
    visitor = Visitor.of(request.remote or "", ",".join(request.headers.getall("X-Forwarded-For", ())))
    if not places.has_room(limit, visitor):
        raise try_again(
            Refusal.BUSY, "this node is busy with other downloads; try again, or use `facechain fetch`"
        )
    download = Download(visitor, partial(_drop_connection, request))
    with places.holding(limit, download), in_lane(Lane.DOWNLOADS):
        yield download


def _drop_connection(request: web.Request) -> None:
    if request.transport is not None:
        request.transport.abort()


def _to_page(request: web.Request, batch: bytes, problem: ApiProblem) -> web.Response:
    """Send a refused browser to the batch's page, which explains the refusal. Raise `problem` for other clients."""
    if "text/html" not in request.headers.get("Accept", ""):
        raise problem
    network = context_of(request).node.chain.network_id.hex()
    page = f"../../../statement/{batch.hex()}?network={network}&{REFUSAL_PARAMETER}={problem.code}"
    return web.Response(status=303, headers={"Location": page})


async def _send(
    request: web.Request,
    download: Download,
    pieces: Iterator[bytes],
    name: str,
    media_type: str,
    *,
    contents: BatchContents | None = None,
) -> web.StreamResponse:
    """Stream a file. After its first bytes, a failure drops the connection, which tells the client that it is cut."""
    context = context_of(request)
    steps = _checked_steps(context, pieces, contents)
    data = await anext(steps)
    response = web.StreamResponse(headers=SECURITY_HEADERS)
    response.headers.update(
        {
            "Content-Type": media_type,
            "Content-Disposition": f'attachment; filename="{name}"' if name else "attachment",
        }
    )
    set_sharing_headers(request, response, context.config)
    is_whole, write = False, partial(_write, response, download)
    try:
        await response.prepare(request)
        if request.method != "HEAD":
            await write(data[:-HELD_BACK_BYTES])
            async for following in steps:
                data = data[-HELD_BACK_BYTES:] + following
                await write(data[:-HELD_BACK_BYTES])
            await write(data[-HELD_BACK_BYTES:])
        is_whole = True
    except ConnectionError, TimeoutError:
        _log.debug("the client stopped reading %s", request.path)
    except (ApiProblem, StorageUnavailable, OSError) as error:
        _log.warning("the download of %s was cut short: %s", request.path, error)
    except Exception:  # noqa: BLE001 - the middleware would send its answer as part of the file
        _log.exception("the download of %s failed", request.path)
    finally:
        if not is_whole:
            download.drop()
        await steps.aclose()
    return response


async def _write(response: web.StreamResponse, download: Download, data: bytes) -> None:
    """Write to a client, and raise `TimeoutError` if it has stopped reading."""
    for start in range(0, len(data), WRITE_BYTES):
        piece = data[start : start + WRITE_BYTES]
        with download.writing(len(piece)):
            async with asyncio.timeout(BUFFERED_WRITES * WRITE_SECONDS):
                await response.write(piece)


async def _checked_steps(
    context: ApiContext, pieces: Iterator[bytes], contents: BatchContents | None
) -> AsyncGenerator[bytes]:
    """Yield a file in steps, at least one. Raise `ApiProblem` once the node would no longer send `contents`."""
    due = time.monotonic()  # preparing a large download takes long enough for a withdrawal
    while taken := await context.reader.transfer(lambda: _next_step(pieces)):
        is_end = taken[-1] == END_OF_IMAGES
        if contents is not None and (is_end or time.monotonic() >= due):
            await context.reader.view(partial(contents.check_still_served, each_image=is_end))
            due = time.monotonic() + CHECK_SECONDS
        yield b"".join(taken)


def _next_step(pieces: Iterator[bytes]) -> list[bytes]:
    """Return the next pieces of a file, or none at its end. A step ends at `END_OF_IMAGES`."""
    taken, size_bytes, deadline = [], 0, time.monotonic() + STEP_SECONDS
    for piece in pieces:
        taken.append(piece)
        size_bytes += len(piece)
        if piece == END_OF_IMAGES or size_bytes >= STEP_BYTES or time.monotonic() > deadline:
            break
    return taken
