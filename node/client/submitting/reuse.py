"""Finds an author's earlier registrations that make a new one unnecessary, so that nothing is registered twice."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.statement import ABSENT
from facechain.media.dataset.label_digest import DIGEST_DETAIL
from facechain.node.client.base.errors import NotFoundError
from facechain.node.client.submitting.uploads.thumbnails_and_privacy_warnings import (
    ALREADY_PUBLIC,
    publication_of,
)

from .batch_parts import stage_details
from .batch_splitting_and_receipts import Part, part_header

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import Draft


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
