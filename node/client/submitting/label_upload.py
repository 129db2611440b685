"""Uploads the labels that a batch was produced to publish. A failure is reported in the receipt, and not raised."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ....media.dataset.layout import PUBLISHED_LABELS_FILE
from ....media.dataset.published_labels import FILE_BYTES_MAX, RecordedFile
from ....media.errors import FileRejected
from ..base.asyncio_bridge import in_thread
from ..base.errors import ClientError, NotFoundError
from ..base.node_requests import NodeRefused

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi

HELD: Final = "held"
ERASED: Final = "not uploaded, because an image of the batch was erased"
INTERRUPTED: Final = {"labels": "not uploaded, because the upload was interrupted", "labels_failed": True}


async def send_labels(client: NodeApi, batch: bytes, recorded: RecordedFile, folder: Path) -> dict[str, Any]:
    """Upload the labels in `folder` for the batch's first part, unless the node has them or says that they are gone.

    Return the keys for the receipt's `objects`. `labels` is "held" or the reason why they are not. `labels_failed` is
    there if `submit --resume` should try again.
    """
    try:
        if await _lacks(client, batch):
            if (data := await in_thread(_read, folder, recorded)) is None:
                reason = f"{PUBLISHED_LABELS_FILE} in {folder} is missing or changed"
                return {"labels": f"not uploaded, because {reason}; restore it and submit the folder again"}
            await client.put_batch_labels(batch, data)
    except ClientError as error:
        code = error.message.partition(":")[0]
        if code in {"no-such-path", "objects-disabled"}:
            advice = "submit the folder again to a node that stores images and is newer than release 0.6.0"
            return {"labels": f"not uploaded, because this node takes no labels; {advice}"}
        is_gone = isinstance(error, NodeRefused) and code in {"erased", "withdrawn"}
        return {"labels": f"not uploaded: {error.message}"} | ({} if is_gone else {"labels_failed": True})
    return {"labels": HELD}


async def _lacks(client: NodeApi, batch: bytes) -> bool:
    try:
        await client.batch_labels(batch)
    except NotFoundError as error:
        if not error.message.startswith("object-not-available"):
            raise
        return True
    return False


def _read(folder: Path, recorded: RecordedFile) -> bytes | None:
    from ..batch.batch_reader import read_produced_file

    try:
        return recorded.original(read_produced_file(folder, PUBLISHED_LABELS_FILE, FILE_BYTES_MAX + 1))
    except (ClientError, FileRejected, OSError):
        return None
