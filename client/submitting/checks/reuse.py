"""Finds an author's earlier registrations that make a new one unnecessary, so that nothing is registered twice.

After a key rotation, the new key reuses the old key's registration of a folder with labels or attachments. A node
stores those under the id of their batch. If the new key registered the folder again, they would go to the new batch,
and readers who already have the first link would get none.

The node's answers are not verified, because they only decide whether the user signs again.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.client.submitting.lookups.batch_parts import all_parts, stage_details
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors, stolen_since
from facechain.client.submitting.lookups.publication import ALREADY_PUBLIC, publication_of
from facechain.client.submitting.outbox.batch_splitting import Part, part_header, split
from facechain.client.submitting.uploads.attachment_upload import attachment_at_node
from facechain.client.submitting.uploads.label_upload import labels_at_node
from facechain.client.submitting.uploads.upload_result import UploadState
from facechain.consensus.audit.batch_versions import predecessor_in, version_key
from facechain.consensus.statement import ABSENT
from facechain.media.dataset.attachments import recorded_files
from facechain.media.dataset.label_digest import DIGEST_DETAIL
from facechain.media.dataset.title import title_in

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft


async def reusable(
    client: NodeApi, keys: Sequence[bytes], draft: Draft, parts: Sequence[Part], part: Part
) -> list[bytes]:
    """Return the ids of the statements by any of `keys` that can stand for `part`, which is one of `parts`.

    Such a statement makes at least as much of the images public. It also names the same random seed, because
    the images' watermarks are derived from that seed, and a node uses it to find an image by its watermark.
    And it is the same part of the same version, since a part of another batch would leave a gap in this one.
    """
    header = part_header(draft, parts, part, {stage.label: ABSENT for stage in draft.stages})

    async def can_reuse(earlier: dict[str, Any] | None) -> bool:
        if earlier is None:  # it was pruned
            return header.seed_commitment == ABSENT and not draft.version_key
        if (earlier.get("group"), earlier.get("part_index")) != (header.group.hex(), header.part_index):
            return False
        if header.seed_commitment.hex() not in {ABSENT.hex(), earlier.get("seed_commitment")}:
            return False
        if version_key(await stage_details(client, earlier, "clustering")) != draft.version_key:
            return False
        if (await publication_of(client, earlier)).openness < draft.publication.openness:
            return False
        return not await _has_other_labels(client, draft, earlier)

    return [name for name, earlier in await _with_same_images(client, keys, part) if await can_reuse(earlier)]


async def more_public_batch(
    client: NodeApi, keys: Sequence[bytes], draft: Draft, parts: Sequence[Part]
) -> list[str]:
    """Return a warning if one of `keys` has registered the images of a part more publicly than `draft` would."""
    for part in parts:
        for name, header in await _with_same_images(client, keys, part):
            if (
                header
                and (earlier := await publication_of(client, header)).openness > draft.publication.openness
            ):
                return [ALREADY_PUBLIC[earlier].format(names=f"batch {name.hex()}")]
    return []


async def _with_same_images(
    client: NodeApi, keys: Sequence[bytes], part: Part
) -> list[tuple[bytes, dict[str, Any] | None]]:
    """Return the id and the header of each statement by `keys` with the part's records. A pruned one has no header."""
    found = []
    for key in keys:
        for name in await client.batches_by_root(key, part.records_root):
            with suppress(NotFoundError):
                header = (await client.statement(name)).content.get("batch")
                found.append((name, header if isinstance(header, dict) else None))
    return found


async def _has_other_labels(client: NodeApi, draft: Draft, earlier: dict[str, Any]) -> bool:
    """Return whether an earlier registration commits to other labels, or does not publish those that `draft` does."""
    own, clustering = draft.labels_digest, earlier.get("clustering")
    if own is None or not isinstance(clustering, str):
        return False
    stage = (await client.statement(bytes.fromhex(clustering))).content.get("payload")
    default = None if draft.published_labels else own
    return isinstance(stage, dict) and stage.get("details", {}).get(DIGEST_DETAIL, default) != own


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
        root = (await in_thread(split, draft, folder.records, folder.phashes, params))[0].records_root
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
    state = await (
        labels_at_node(client, part) if attached is None else attachment_at_node(client, part, attached)
    )
    return state not in {UploadState.NONE_DUE, UploadState.WITHDRAWN}
