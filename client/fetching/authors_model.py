"""Gets the generator that a batch's author has published. The file is checked by its hash, and is never run."""

from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.media.built_in_generators import (
    built_in_generator,
)
from facechain.media.dataset.published_model import PublishedModel
from facechain.system.files.synced import sync_files

from .listed_files import AttachmentFiles
from .tree_writer import TreeWriter

if TYPE_CHECKING:
    from facechain.client.submitting.delivery import Progress

    from .fetch_nodes import FetchNodes
    from .results import FetchedBatch
    from .written_files import WrittenFiles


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
