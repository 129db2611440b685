"""Uploads the file of a batch's generator, if the author chose to publish it.

A failure is reported in the receipt, and not raised.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING

from facechain.node.client.base.errors import ClientError
from facechain.node.client.base.failures import FileChanged

from .attachment_upload import not_uploaded, send_attachments
from .label_upload import state_of
from .upload_result import ATTACHMENTS_HELD, KEPT_BACK, UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.media.dataset.published_model import PublishedModel
    from facechain.node.client.base.low_level_client import NodeApi

    from .file_upload import Progress


async def send_model(
    client: NodeApi,
    batch: bytes,
    model: PublishedModel,
    *,
    folder: Path,
    images: UploadResult,
    on_progress: Progress,
) -> tuple[UploadResult, str | None]:
    """Upload the generator's file from `folder`, and return the updated result and any warning.

    `batch` is the id of the batch's first part, and `images` is the result of the image upload. Nothing is
    uploaded if the node already has the file, or if the author withheld the images.
    """
    if images.files_state is UploadState.KEPT_BACK:
        return replace(images, attachments=KEPT_BACK, attachments_failed=False), None
    try:
        await send_attachments(
            client,
            batch,
            [model.entry],
            partial(_open, folder),
            lambda done: on_progress("attached bytes", done, model.content.size_bytes),
        )
    except ClientError as error:
        return not_uploaded(images, error, "the model was")
    return replace(images, attachments=ATTACHMENTS_HELD, attachments_failed=False), None


@contextmanager
def _open(folder: Path, name: str) -> Iterator[IO[bytes]]:
    """Open a file of a batch folder or its zip archive, which may have the folder itself at its top."""
    from facechain.node.client.batch.published_folder import open_tree

    if folder.exists():
        with open_tree(folder) as source:
            if found := [path for path in source.names if path.rpartition("/")[2] == name]:
                with source.open(min(found, key=len)) as file:
                    yield file
                return
    raise FileChanged(f"{folder / name} is missing", advice="restore it")


async def model_at_node(client: NodeApi, batch: bytes, model: PublishedModel) -> UploadState:
    """Ask a node whether it has the complete file of a batch's generator on its disk."""
    try:
        return (
            UploadState.FAILED
            if await client.missing_attachments(batch, [model.content])
            else UploadState.HELD
        )
    except ClientError as error:
        return state_of(error)
