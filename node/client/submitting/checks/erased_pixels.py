"""Finds the files of a new batch that no node would serve, because of an earlier erasure.

Once a file is erased, nodes refuse it from every key. They also refuse any other file with the same pixels from the
key that registered it, and from that key's successors. Otherwise saving an erased face again would bring it back.
The node applies that rule. This module only predicts it for the author, and so takes the node's word.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.files.image_finder import join_names
from facechain.node.client.submitting.key_rotation_lookup import predecessors

if TYPE_CHECKING:
    from facechain.node.client.base.listing_responses import ImageStatus
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft

SINGLE_LOOK_UPS_MAX: Final = 256
"""Most images whose later registrations are asked for, since each costs a request. The oldest is always checked."""
_ANOTHER_KEY: Final = "another key that has the role submitter, and is not a rotation of this one"


async def erased_pixel_warnings(client: NodeApi, folder: BatchFolder, draft: Draft) -> list[str]:
    """Return a warning about the files that are erased, and one about those that have an erased file's pixels."""
    if not draft.author or not (draft.publication is Publication.PUBLISHED or draft.sealed):
        return []
    found = await client.find(list(folder.records.pixel_hashes()))
    suspects = {
        index: image
        for index, image in enumerate(found)
        if image.claims > 1 or image.file_state is FileState.ERASED
    }
    if not suspects:
        return []
    erased: list[str] = []
    if not draft.sealed:  # encrypted files are new, whatever their images are
        files = await client.find([folder.records[index].file_hash for index in suspects])
        for index, file in zip(list(suspects), files, strict=True):
            if file.file_state is not None:  # the node has decided about a registered file
                del suspects[index]
            if file.file_state is FileState.ERASED:
                erased.append(folder.describe(folder.names[index]))
    barred = await _barred_pixels(client, list(suspects.values()), draft.author)
    copies = [
        folder.describe(folder.names[index]) for index, image in suspects.items() if image.hash in barred
    ]
    warnings = []
    if erased:
        warnings.append(
            f"these files count as erased, so no node will serve them, whichever key registers them: {join_names(erased)}. "
            f"Leave them out. If only their metadata was the reason, save them as new files without it, and submit those with {_ANOTHER_KEY}"
        )
    if copies:
        warnings.append(
            f"these images have the pixels of erased files, and this key can never publish those pixels again: {join_names(copies)}. "
            f"Leave them out. If only the metadata was the reason for the erasure, submit them with {_ANOTHER_KEY}"
        )
    return warnings


async def _barred_pixels(client: NodeApi, images: list[ImageStatus], author: bytes) -> set[bytes]:
    """Return the pixel hashes of which `author` or a predecessor has an erased file."""
    keys = {author, *await predecessors(client, author)} if images else set()

    def is_own_erased(status: ImageStatus) -> bool:
        return status.file_state is FileState.ERASED and status.file_author in keys

    barred = {image.hash for image in images if is_own_erased(image)}
    unsure = [image.hash for image in images if image.claims > 1 and image.hash not in barred]
    later = {
        claim.file_hash: pixels
        for pixels in unsure[:SINGLE_LOOK_UPS_MAX]
        for claim in await client.registrations(pixels)
        if claim.file_hash is not None and claim.author in keys
    }
    files = await client.find(list(later)) if later else ()
    return barred | {later[file.hash] for file in files if is_own_erased(file)}
