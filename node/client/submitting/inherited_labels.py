"""Finds the registration that a folder's labels or attachments belong to, after a key rotation.

The new key should reuse the old key's registration. A node stores labels under the id of their batch. If the
new key registered the folder again, the labels would go to the new batch, and readers who already have the
first link would get none. The node's answers are not verified, because they only decide whether the user
signs again.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.consensus.audit.batch_versions import predecessor_in
from facechain.media.dataset.attachments import recorded_files
from facechain.media.dataset.title import title_in
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError
from facechain.node.client.submitting.uploads.label_upload import labels_at_node, state_of
from facechain.node.client.submitting.uploads.upload_result import UploadState

from .batch_parts import all_parts, stage_details
from .batch_splitting_and_receipts import split
from .key_rotation_lookup import predecessors, stolen_since

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft


async def keys_back_to_author(client: NodeApi, folder: BatchFolder, draft: Draft) -> tuple[bytes, ...]:
    """Return the draft's key and its predecessors, up to the oldest one that registered this batch with these labels.

    The result is empty if the batch publishes no such files, if no predecessor registered it, or if the node cannot be asked.
    """
    if not (draft.published_labels or draft.file_list or draft.published_model):
        return ()
    keys = [draft.author]
    with suppress(ClientError):
        keys += await predecessors(client, draft.author)
        if len(keys) == 1:
            return ()
        params = (await client.genesis()).params
        root = (await in_thread(split, draft, folder.records, folder.looks, params))[0].records_root
        while len(keys) > 1:
            for part in await client.batches_by_root(keys[-1], root):
                if await _can_continue(client, keys[-1], part, draft):
                    return tuple(keys)
            keys.pop()
    return ()


async def _can_continue(client: NodeApi, author: bytes, part: bytes, draft: Draft) -> bool:
    """Return whether a registration has the draft's files, title and predecessor, and is neither disputed nor withdrawn."""
    status = await client.statement(part)
    if status.height is None:
        return False
    details = await stage_details(client, status.content.get("batch") or {}, "clustering")
    if recorded_files(details) != recorded_files(draft.batch_details):
        return False
    replaced = () if draft.replaces is None else await all_parts(client, draft.replaces)
    if draft.title not in {None, title_in(details)} or predecessor_in(details) != next(
        iter(replaced), draft.replaces
    ):
        return False
    since = await stolen_since(client, author)
    if since is not None and since <= status.height:
        return False
    attached = draft.file_list if draft.published_model is None else draft.published_model.content
    if attached is not None:
        try:
            await client.missing_attachments(part, [attached])
        except ClientError as error:
            return state_of(error) not in {UploadState.NONE_DUE, UploadState.WITHDRAWN}
        return True
    return await labels_at_node(client, part) not in {UploadState.NONE_DUE, UploadState.WITHDRAWN}
