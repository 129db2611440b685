"""Gets the labels that a batch's author has published: from the folder of an earlier run, or else from the node."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.media.dataset.chain_labels import ChainLabels
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_labels import FILE_BYTES_MAX, PublishedLabels, RecordedFile
from facechain.media.errors import FileRejected
from facechain.media.files.atomic_write import write_file
from facechain.media.files.bounded_read import read_file
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import NotFoundError, RefusedError
from facechain.node.client.base.node_requests import NodeRefused, NotANode

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.base.low_level_client import NodeApi

_ASK_AUTHOR: Final = "fetch again from the author's node, with --api; if this is that node, ask the author to run `facechain submit --batch FOLDER --upload-only`"


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthorsLabels:
    """The outcome of looking for a batch's published labels. All fields are empty if it has none."""

    labels: PublishedLabels | None = None
    warning: str | None = None
    is_forged: bool = False
    """Whether the node sent another file than the registered one."""


async def gather_labels(client: NodeApi | None, batch: RegisteredBatch, folder: Path) -> AuthorsLabels:
    """Check the batch's published labels against the chain, and save their file in `folder` for later audits."""
    recorded, path = ChainLabels(batch).published, folder / PUBLISHED_LABELS_FILE
    if recorded is None:
        return AuthorsLabels()
    data = await in_thread(_earlier_file, path, recorded)
    if data is None:
        if client is None:
            return AuthorsLabels(warning="a proof file lacks the published labels; fetch them from a node")
        try:
            data = recorded.original(await client.batch_labels(batch.parts[0].id))
        except (NotFoundError, RefusedError, NotANode) as error:
            is_gone = isinstance(error, NodeRefused) and error.code in {"erased", "withdrawn"}
            remark = error.message if is_gone else _ASK_AUTHOR
            return AuthorsLabels(warning=f"this node lacks the published labels ({remark})")
        if data is None:
            return AuthorsLabels(is_forged=True)
    try:
        labels = await in_thread(PublishedLabels.parse, data, recorded)
    except FileRejected as error:
        return AuthorsLabels(warning=f"the published labels are left out: {error.message}")
    await in_thread(write_file, path, data)
    if any(part.erased for part in batch.parts):
        warning = (
            f"{path} still has the labels of erased images. Audits need it, so do not pass the folder on"
        )
        return AuthorsLabels(labels=labels, warning=warning)
    return AuthorsLabels(labels=labels)


def _earlier_file(path: Path, recorded: RecordedFile) -> bytes | None:
    with suppress(OSError, FileRejected):
        return recorded.original(read_file(str(path), FILE_BYTES_MAX + 1)) if path.is_file() else None
    return None
