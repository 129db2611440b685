"""Finds the data set that an image belongs to, and the image's path in it, for the image's page."""

from __future__ import annotations

from typing import Any

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.served_folder import served_folder
from facechain.system.errors import FileRejected

from .folder_index import folder_index
from .image_grid import is_public_image
from .revocation_status import ImageStatuses
from .set_indexes import PageIndexes
from .set_parts import SetParts


def image_in_set(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, batch: bytes, index: int, indexes: PageIndexes
) -> dict[str, Any]:
    """Return the id, title and size of the set whose part `batch` has an image at `index`, and the image's path.

    The title and the path are None unless the set's page shows them too.
    """
    parts = SetParts.read(snapshot, batch)
    number = parts.starts[parts.ids.index(batch)] + index
    return {
        "id": parts.link.hex() if parts.is_whole else batch.hex(),
        "title": parts.title(snapshot),
        "images": parts.images,
        "path": _path(snapshot, objects, parts, number, indexes),
    }


def _path(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    parts: SetParts,
    number: int,
    indexes: PageIndexes,
) -> str | None:
    if not is_public_image(snapshot, objects, ImageStatuses(snapshot), *parts.locate(number)):
        return None
    if (folder := served_folder(snapshot, objects, parts.ids)) is None:
        return None
    # Building that index also finds each image's line in the list, which this request should not have to do.
    if folder_index(snapshot, parts, folder, indexes) is None:
        return None
    try:
        (file,) = folder.stored_list.images_at(
            [number], parts=parts.ids, file_hashes=parts.file_hashes(snapshot), count=parts.images
        )
    except (FileRejected, OSError):  # the list does not match the batch, or was deleted meanwhile
        return None
    return None if file.is_packed else file.path
