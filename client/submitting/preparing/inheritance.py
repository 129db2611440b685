"""Reads a submission together with the version that it replaces, from which it inherits what its author does not state."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.submitting.versions.replaced_version import find_earlier, with_files, with_model_terms
from facechain.consensus.audit.batch_versions import predecessor_in

from .late_publication import as_published

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.request import SubmitRequest


async def read_version(
    client: NodeApi | None,
    outbox: Outbox,
    request: SubmitRequest,
    read: Callable[[SubmitRequest], Awaitable[BatchFolder]],
) -> tuple[BatchFolder, SubmitRequest]:
    """Read a request's images with `read`. Return them, and the request with the version that they replace.

    Raises:
        RefusedError: the earlier version is a published folder, and the request does not publish one.
        UnreachableError: only the node could say what the earlier version states.
    """

    async def inheriting(batch: bytes | None, *, is_folder: bool) -> SubmitRequest:
        if batch is None:
            return request
        earlier = await find_earlier(client, outbox, batch)
        earlier.check_form(is_folder=is_folder)
        return replace(request, earlier=await with_files(client, await with_model_terms(client, earlier)))

    is_read_folder = getattr(request.images, "file_list", None) is not None
    completed = await inheriting(request.replaces, is_folder=request.publish_folder or is_read_folder)
    folder = await in_thread(as_published, outbox, await read(completed), request)
    if request.replaces is None:  # a produced folder names its predecessor itself
        details = [
            item for stage in folder.stages if stage.label == folder.clustering for item in stage.details
        ]
        completed = await inheriting(predecessor_in(details), is_folder=False)
    return folder, completed
