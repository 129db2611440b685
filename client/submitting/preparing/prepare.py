"""The first half of a submission, which is all that a dry run does.

`prepare` reads the images, finds the earlier version and applies every check. It saves no batch, and leaves the folder
as it is. The second half is `Submitter.send`, which asks, saves and delivers. A dry run calls `plan_of` instead.
"""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.submitting.checks.all_checks import check_submission
from facechain.client.submitting.checks.submission import PendingLabels, Submission
from facechain.client.submitting.gate.candidate import Candidate

from .inheritance import read_version
from .late_publication import with_published_labels
from .planning import draft_of, with_choices

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.request import SubmitRequest


async def prepare(
    client: NodeApi | None,
    outbox: Outbox,
    request: SubmitRequest,
    read: Callable[[SubmitRequest], Awaitable[BatchFolder]],
    on_warning: Callable[[str], object] = lambda _: None,
) -> Submission:
    """Read a request's images with `read`, and return the checked batch. This works without a node or a key.

    `on_warning` gets the warnings about the files, even if the batch is then refused.

    Raises:
        ClientError: the batch must not be submitted.
    """
    as_read, request = await read_version(client, outbox, request, read)
    folder = as_read
    if folder.stand_in_files and client is not None:
        from .replacement_face_provenance import with_stand_in_source

        folder = await with_stand_in_source(client, folder)
    folder = await in_thread(with_choices, outbox, folder, request)
    labels = PendingLabels()
    if request.publish_labels:
        folder, labels = await in_thread(with_published_labels, outbox, folder, request)
    for warning in folder.warnings:
        on_warning(warning)
    draft = draft_of(folder, request)
    batch = Submission(
        client=client,
        outbox=outbox,
        request=request,
        as_read=as_read,
        folder=folder,
        draft=draft,
        labels=labels,
        candidate=Candidate.of(client, outbox, folder, draft, request.data_dir),
    )
    await check_submission(batch)
    return batch
