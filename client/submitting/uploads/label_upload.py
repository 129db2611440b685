"""Uploads the labels that a batch was produced to publish. A failure is reported in the receipt, and not raised."""

import io
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.client.base.failures import Failure, FileChanged, failure_of
from facechain.client.base.node_requests import NotANode
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.system.errors import FileRejected

from .pieces import attach_in_pieces
from .upload_result import LABELS_HELD, LABELS_NOT_TAKEN, LABELS_REFUSED, UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

_STATES: Final = {
    Failure.MISSING: UploadState.FAILED,
    Failure.ERASED: UploadState.NONE_DUE,
    Failure.WITHDRAWN: UploadState.WITHDRAWN,
    Failure.NOT_TAKEN: UploadState.NOT_TAKEN,
}
"""The upload state of a batch's labels or attachments, for each kind of refusal by a node."""


async def send_labels(
    client: NodeApi, batch: bytes, recorded: RecordedFile, folder: Path, images: UploadResult
) -> UploadResult:
    """Upload the labels in `folder` for the batch's first part, unless the node has them or says that they are gone.

    Return the result of the upload of the `images`, with that of the labels added.
    """
    try:
        if await _lacks(client, batch):
            await _put(client, batch, recorded, await in_thread(_read, folder, recorded))
    except ClientError as error:
        failure, text = failure_of(error), f"{LABELS_REFUSED}{error.message}"
        if failure is Failure.NOT_TAKEN:
            advice = "submit the folder with --upload-only to a node that stores images"
            text = f"{LABELS_NOT_TAKEN}; {advice}"
        may_pass = failure not in {Failure.ERASED, Failure.WITHDRAWN, Failure.NOT_TAKEN, Failure.UNREADABLE}
        return replace(images, labels=text, labels_failed=may_pass, labels_failure=failure).after(error)
    return replace(images, labels=LABELS_HELD)


async def _put(client: NodeApi, batch: bytes, recorded: RecordedFile, data: bytes) -> None:
    if len(data) > client.upload_size.value:
        with suppress(NotFoundError, NotANode):  # a proxy may allow only the route for the whole file
            await attach_in_pieces(client, batch, recorded, io.BytesIO(data))
            return
    try:
        await client.put_batch_labels(batch, data)
    except NotANode as error:
        if not client.upload_size.shrinks_after(error, len(data)):
            raise
        await attach_in_pieces(client, batch, recorded, io.BytesIO(data))


async def labels_at_node(client: NodeApi, batch: bytes) -> UploadState:
    """Ask a node whether it has a batch's labels now. `batch` is the id of the first part."""
    with suppress(ClientError):
        await client.check_batch_labels(batch)
        return UploadState.HELD
    try:
        await client.batch_labels(batch)  # only the answer to GET has the error's code
    except ClientError as error:
        return state_of(error)
    return UploadState.HELD


def state_of(error: ClientError) -> UploadState:
    """Return the upload state of a batch's labels or attachments that a node's error implies."""
    return _STATES.get(failure_of(error), UploadState.UNKNOWN)


async def _lacks(client: NodeApi, batch: bytes) -> bool:
    try:
        await client.batch_labels(batch)
    except NotFoundError as error:
        if state_of(error) is not UploadState.FAILED:
            raise
        return True
    return False


def _read(folder: Path, recorded: RecordedFile) -> bytes:
    from facechain.client.batch.batch_reader import read_produced_file

    with suppress(ClientError, FileRejected, OSError):
        if data := recorded.original(read_produced_file(folder, PUBLISHED_LABELS_FILE, FILE_BYTES_MAX + 1)):
            return data
    raise FileChanged(f"{PUBLISHED_LABELS_FILE} in {folder} is missing or changed", advice="restore it")
