"""Finds the data set that an image belongs to, and the image's path in it, for the image's page."""

from collections.abc import Sequence
from typing import Any

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.batch_parts import group_parts
from facechain.node.api.views.batch_summary import SummaryReader
from facechain.node.api.views.batch_versions import known_versions
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.served_folder import served_folder
from facechain.system.errors import FileRejected

from .folder_index import folder_index
from .image_grid import is_public_image
from .revocation_status import ImageStatuses
from .set_indexes import PageIndexes
from .set_parts import SetParts


def opened_claim(
    snapshot: ChainSnapshot,
    claims: Sequence[JsonObject],
    deciding: JsonObject,
    batch: bytes | None,
    record: int | None,
) -> JsonObject:
    """Return the registration whose set an image's page shows.

    That is the one in the set with the part `batch`, from which the visitor came. Without one, it is that in the
    newest version of the `deciding` registration's set.
    """
    kept = [claim for claim in claims if not claim["pruned"]]
    if len(kept) == 1:
        return deciding
    if batch is not None:
        own = [claim for claim in kept if (claim["batch"], claim["record_index"]) == (batch.hex(), record)]
        parts = group_parts(snapshot, batch) or (batch,)
        if found := own or [claim for claim in kept if bytes.fromhex(claim["batch"]) in parts]:
            return found[0]
    later = known_versions(snapshot, bytes.fromhex(deciding["batch"]), SummaryReader(snapshot, None))["later"]
    newer = {part.hex() for version in later for part in group_parts(snapshot, bytes.fromhex(version["id"]))}
    return next((claim for claim in reversed(kept) if claim["batch"] in newer), deciding)


def image_in_set(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, claim: JsonObject, indexes: PageIndexes
) -> dict[str, Any]:
    """Describe the set that a registration belongs to, and the image's place in it.

    The title and the path are None unless the set's page shows them too.
    """
    batch, index, statuses = bytes.fromhex(claim["batch"]), claim["record_index"], ImageStatuses(snapshot)
    parts = SetParts.read(snapshot, batch)
    number = parts.starts[parts.ids.index(batch)] + index
    is_public = is_public_image(snapshot, statuses, batch, index)
    return {
        "id": parts.link.hex() if parts.is_whole else batch.hex(),
        "title": parts.title(snapshot),
        "images": parts.images,
        "available_images": statuses.summaries.of(parts.ids).available,
        "is_whole": parts.is_whole,
        "versions": known_versions(snapshot, batch, statuses.summaries),
        "claim": claim,
        "number": number,
        "left_out": statuses.why_left_out(batch, index),
        "path": _path(snapshot, objects, parts, number, indexes) if is_public else None,
    }


def _path(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    parts: SetParts,
    number: int,
    indexes: PageIndexes,
) -> str | None:
    if (folder := served_folder(snapshot, objects, parts.ids)) is None:
        return None
    # Building that index also finds each image's line in the list, which this request should not have to do.
    if folder_index(snapshot, parts, folder, indexes) is None:
        return None
    try:
        (file,) = folder.stored_list.images_at(
            [number], parts=parts.ids, file_hashes=parts.file_hashes(snapshot), count=parts.images
        )
    except FileRejected, OSError:  # the list does not match the batch, or was deleted meanwhile
        return None
    return None if file.is_packed else file.path
