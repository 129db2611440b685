"""Finds out whether a new version is more public than the one that it replaces, whichever images it has."""

from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError
from facechain.client.submitting.replaced_version import EarlierVersion, find_earlier
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.disclosure import Refusal
from facechain.media.privacy.rules import Facts, Finding

from .candidate import is_kept_back

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import OutboxBatch

    from .candidate import Candidate


async def in_version(batch: Candidate) -> Facts:
    if batch.draft is None or batch.draft.replaces is None:
        return Facts(found={})
    earlier = await find_earlier(batch.client, batch.outboxes[0], batch.draft.replaces)
    return await compare_version(
        batch.client, earlier, batch.publication, publishes_files=batch.publishes_files
    )


async def compare_version(
    client: NodeApi | None, earlier: EarlierVersion, planned: Publication, *, publishes_files: bool
) -> Facts:
    """Return the finding against a version that would show more than `earlier` does."""
    was, saved = earlier.publication, earlier.saved
    if was is not None and planned.openness > was.openness:
        is_encrypted = saved is not None and (await in_thread(saved.draft)).is_encrypted
        level, option = ("encrypted", "--encrypt") if is_encrypted else (was.value, f"--{was.value}")
        difference = f"the earlier version is {level}, but this one is {planned.value}"
    elif publishes_files and saved is not None and await _is_off_node(client, saved):
        difference = "the earlier version's files were kept off the node, but this version uploads them"
        option = "--no-objects"
    else:
        return Facts(found={})
    what = Finding.WITHHELD_VERSION
    return Facts(found={what: [difference]}, details={what: Refusal(reason="", safer_option=option)})


async def _is_off_node(client: NodeApi | None, saved: OutboxBatch) -> bool:
    """Return whether a batch's files were kept back, and nobody has uploaded them since or can generate them."""
    if not await in_thread(is_kept_back, saved) or (await in_thread(saved.draft)).can_regenerate:
        return False
    files = list((await in_thread(saved.records)).file_hashes())
    try:
        return client is None or bool(await client.missing_objects(files))
    except NotFoundError:  # the node stores no images, so it will not get these either
        return False
