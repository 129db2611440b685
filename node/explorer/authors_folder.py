"""Prepares what a batch's page shows of a published folder: its README, its attachments and its first paths."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.file_list import ListedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.views.batch_parts import stage_details
from facechain.node.api.views.served_folder import README_BYTES, is_withheld, served_folder


def folder_view(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, data: Mapping[str, Any]
) -> dict[str, Any] | None:
    """Return the template values. They are None without a file list, and empty if this node does not serve it.

    `data` is the result of `data_set_view`. A path may name a person, so it is left out with its file.
    """
    if FILE_LIST_DETAIL not in dict(stage_details(snapshot, data["header"])):
        return None
    folder = served_folder(snapshot, objects, [part.id for part in data["summary"].parts])
    if folder is None or (overview := folder.overview()) is None:
        return {}

    def is_shown(file: ListedFile) -> bool:
        if not file.is_image:
            return not is_withheld(snapshot, folder.objects, folder.batch, file.digest)
        is_published = snapshot.files.state(snapshot.chain, file.digest) is FileState.PUBLISHED
        return is_published and not folder.objects.hides(file.digest)

    attachments = [(file, folder.holds(file)) for file in overview.attachments if is_shown(file)]
    return {
        "route": f"v1/batches/{folder.batch.hex()}/attachments/",
        "list_hash": folder.recorded.digest.hex(),
        "totals": overview.summary,
        "attachments": attachments,
        "images": [file for file in overview.first if file.is_image and is_shown(file)],
        "lacks_files": not all(is_held for _, is_held in attachments),
        "fits_in_zip": overview.fits_in_zip,
        "readme": folder.readme_text(),
        "is_readme_cut": overview.readme is not None and overview.readme.size_bytes > README_BYTES,
    }
