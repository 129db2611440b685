"""Gets the labels and the generator that a batch's author has published.

The labels come from the folder of an earlier run, or else from the node. The generator's file is checked by its hash,
and is never run.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.chain_labels import ChainLabels
from facechain.media.dataset.layout import PUBLISHED_LABELS_FILE
from facechain.media.dataset.published_labels import FILE_BYTES_MAX, PublishedLabels
from facechain.media.dataset.published_model import PublishedModel
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import write_file
from facechain.system.files.bounded_read import read_file
from facechain.system.files.synced import sync_files

from .fetch_nodes import FetchNodes, is_gone
from .listed_files import AttachmentFiles
from .tree_writer import TreeWriter

if TYPE_CHECKING:
    from facechain.client.submitting.request import Progress
    from facechain.consensus.audit.batch_evidence import RegisteredBatch

    from .readers_changes import ReadersChanges
    from .results import FetchedBatch
    from .written_files import WrittenFiles

_ASK_AUTHOR: Final = (
    "use --api to fetch again from the author's node; if you are already using that node, ask the author to run "
    "`facechain doctor`, which explains how to repair the node"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthorsLabels:
    """The outcome of looking for a batch's published labels. All fields are empty if it has none."""

    labels: PublishedLabels | None = None
    warning: str | None = None
    is_forged: bool = False
    """Whether the node sent another file than the registered one."""
    is_missing: bool = False
    """Whether no node sent the labels, although they were neither withdrawn nor erased."""


async def gather_labels(
    nodes: FetchNodes | None, batch: RegisteredBatch, folder: Path, changes: ReadersChanges
) -> AuthorsLabels:
    """Check the batch's published labels against the chain, and save their file in `folder` for later audits."""
    recorded, path = ChainLabels(batch).published, folder / PUBLISHED_LABELS_FILE
    if recorded is None:
        return AuthorsLabels()
    data = await in_thread(_earlier_file, path, recorded)
    is_intact = data is not None
    if data is None:
        if nodes is None:
            return AuthorsLabels(
                warning="a proof file does not include the published labels; fetch them from a node"
            )
        sent = await nodes.download(recorded.digest, lambda client: client.batch_labels(batch.parts[0].id))
        if isinstance(sent, ClientError):
            remark = sent.message if is_gone(sent) else _ASK_AUTHOR
            return AuthorsLabels(
                warning=f"this node does not have the published labels ({remark})",
                is_missing=not is_gone(sent),
            )
        if (data := recorded.original(sent)) is None:
            nodes.on_wrong_file()
            return AuthorsLabels(is_forged=True)
    try:
        labels = await in_thread(PublishedLabels.parse, data, recorded)
    except FileRejected as error:
        return AuthorsLabels(warning=f"the published labels were skipped: {error.message}")
    if not is_intact:
        await in_thread(changes.save, PUBLISHED_LABELS_FILE, data)
    await in_thread(write_file, path, data)
    if any(part.erased for part in batch.parts):
        warning = (
            f"{path} still contains the labels of erased images. Do not share the folder; the file is kept "
            "because audits need it"
        )
        return AuthorsLabels(labels=labels, warning=warning)
    return AuthorsLabels(labels=labels)


def _earlier_file(path: Path, recorded: RecordedFile) -> bytes | None:
    with suppress(OSError, FileRejected):
        return recorded.original(read_file(str(path), FILE_BYTES_MAX + 1)) if path.is_file() else None
    return None


async def with_model(
    nodes: FetchNodes, fetched: FetchedBatch, written: WrittenFiles, on_progress: Progress
) -> FetchedBatch:
    """Download a batch's generator into its fetched folder, and return `fetched` with the outcome added."""
    batch = nodes.batch
    if (model := PublishedModel.of(batch.provenance)) is None:
        named = batch.provenance.model
        is_built_in = named is not None and built_in_generator(named.stage.artifact) is not None
        why = "it comes with facechain" if is_built_in else "the author has not published it with this batch"
        return replace(fetched, warnings=(*fetched.warnings, f"the model was not fetched, because {why}"))
    tree = TreeWriter(fetched.path, batch.provenance.block_time_ms, [model.entry], written)
    await in_thread(tree.begin)
    total = model.content.size_bytes
    files = AttachmentFiles(nodes, tree, lambda done: on_progress("attached bytes", done, total))
    await files.gather(lambda: [model.entry], ())
    if files.present:
        await in_thread(sync_files, [fetched.path / model.name])
        return replace(fetched, model_file=model.name)
    if files.missing:
        warning = "this node does not serve the model; try the author's node with --api, or ask the author"
        fetched = replace(fetched, warnings=(*fetched.warnings, warning))
    missing = (*fetched.missing_attachments, *files.missing)
    return replace(fetched, missing_attachments=missing, failed={**fetched.failed, **files.failed})
