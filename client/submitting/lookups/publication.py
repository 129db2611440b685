"""Finds out how much of a batch is public, and warns if that is more than its author wants to publish."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.files.image_finder import join_names

from .batch_parts import stage_details

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder

ALREADY_PUBLIC: Final = {
    Publication.PUBLISHED: (
        "these images are already public, and this submission does not change that: {names}. `facechain "
        "erase` deletes the files from all nodes, but their perceptual hashes stay on the chain"
    ),
    Publication.UNPUBLISHED: "the perceptual hashes are already public, and this submission does not change that: {names}",
}


async def already_public(
    client: NodeApi, folder: BatchFolder, chosen: Publication
) -> dict[Publication, list[str]]:
    """Return the images of which more is public than the author has `chosen`, by how public they are.

    An earlier registration may have published an image's file or its perceptual hash, and a new one cannot undo that.
    """
    shown = {FileState.PUBLISHED: Publication.PUBLISHED, FileState.UNPUBLISHED: Publication.UNPUBLISHED}
    names: dict[Publication, list[str]] = {}
    for name, item in zip(folder.names, await client.find(list(folder.records.pixel_hashes())), strict=False):
        earlier = None if item.file_state is None else shown.get(item.file_state)
        if earlier is not None and earlier.openness > chosen.openness:
            names.setdefault(earlier, []).append(folder.describe(name))
    return names


async def already_public_warnings(
    client: NodeApi, folder: BatchFolder, names: Mapping[Publication, Sequence[str]]
) -> list[str]:
    """Return warnings about the result of `already_public`, and about the files that are public as attachments."""
    files = await client.find(list(folder.records.file_hashes()))
    warnings = [ALREADY_PUBLIC[earlier].format(names=join_names(some)) for earlier, some in names.items()]
    if attached := [
        folder.describe(name) for name, item in zip(folder.names, files, strict=False) if item.attached_by
    ]:
        warnings.append(
            f"these files are already public as attachments of a published folder: {join_names(attached)}"
        )
    return warnings


async def publication_of(client: NodeApi, batch: dict[str, Any]) -> Publication:
    """Return how much of a batch its author made public. `batch` is the batch's header, in the node's JSON.

    `PUBLISHED` means the image files and all their hashes. `UNPUBLISHED` means all hashes but no files.
    `PRIVATE` means only the exact hashes, without the perceptual ones.
    """
    is_public = bool(batch.get("public"))
    details = await stage_details(client, batch, "model") if is_public else ()
    return Publication.of(public=is_public, model_details=details)
