"""The gate's check that a new version is no more public than the one that it replaces, whichever images it has."""

from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError
from facechain.client.submitting.replaced_version import EarlierVersion, find_earlier
from facechain.consensus.withhold_or_erase_requests import Publication

from .candidate import is_kept_back
from .refusal import Refusal

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import OutboxBatch

    from .candidate import Candidate


async def check_version(batch: Candidate) -> Refusal | None:
    if batch.draft.replaces is None:
        return None
    earlier = await find_earlier(batch.client, batch.outboxes[0], batch.draft.replaces)
    return await version_refusal(
        batch.client, earlier, batch.draft.publication, publishes_files=batch.publishes_files
    )


async def version_refusal(
    client: NodeApi | None, earlier: EarlierVersion, planned: Publication, *, publishes_files: bool
) -> Refusal | None:
    """Return the refusal of a version that would show more than `earlier` does."""
    was, saved = earlier.publication, earlier.saved
    if was is not None and planned.openness > was.openness:
        is_encrypted = saved is not None and (await in_thread(saved.draft)).is_encrypted
        level, option = ("encrypted", "--encrypt") if is_encrypted else (was.value, f"--{was.value}")
        reason = (
            f"the earlier version is {level}, but this one is {planned.value}, which makes it more public"
        )
        return Refusal(reason=reason, safer_option=option)
    if publishes_files and saved is not None and await _is_off_node(client, saved):
        reason = (
            "the earlier version's files were kept off the node, but this version uploads them, which makes it "
            "more public"
        )
        return Refusal(reason=reason, safer_option="--no-objects")
    return None


async def _is_off_node(client: NodeApi | None, saved: OutboxBatch) -> bool:
    """Return whether a batch's files were kept back, and nobody has uploaded them since or can generate them."""
    if not await in_thread(is_kept_back, saved) or (await in_thread(saved.draft)).can_regenerate:
        return False
    files = list((await in_thread(saved.records)).file_hashes())
    try:
        return client is None or bool(await client.missing_objects(files))
    except NotFoundError:  # the node stores no images, so it will not get these either
        return False
