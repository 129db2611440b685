"""Extra steps in registering a batch whose author does not publish the image files.

One step uploads thumbnails, with which the node recognises edited copies. Another warns if some of the images
are already public.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.files.image_finder import join_names
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, NotFoundError, RefusedError
from facechain.node.client.submitting.batch_parts import stage_details

from .file_upload import read_again, removed_files
from .pieces import send_in_requests
from .upload_result import NOT_PUBLISHED, UploadResult

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.base.responses import NodeStatus
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft

REFERENCES_AT_ONCE: Final = 64

ALREADY_PUBLIC: Final = {
    Publication.PUBLISHED: (
        "these images are already public, and this submission does not change that: {names}. `facechain "
        "erase` deletes the files from all nodes, but their perceptual hashes stay on the chain"
    ),
    Publication.UNPUBLISHED: "the perceptual hashes are already public, and this submission does not change that: {names}",
}
OLD_NODE_PUBLISHES: Final = (
    "the node runs a release that does not support unpublished batches. No files are sent to it, but until "
    "it is upgraded it accepts and serves these files if someone with an API token uploads them"
)


def predates_erasure(status: NodeStatus) -> bool:
    """Return whether a node runs a release (0.2.0 or earlier) that ignores unpublished batches and erasures."""
    return "uploads" not in status.content


async def already_public_warnings(client: NodeApi, folder: BatchFolder, chosen: Publication) -> list[str]:
    """Return warnings about images of which more is already public than the author now wants to publish.

    `chosen` says how much the author wants to publish. An earlier registration may have published an image's
    file or its perceptual hash, and a new one cannot undo that.
    """
    try:
        found = await client.find(list(folder.records.pixel_hashes()))
        files = await client.find(list(folder.records.file_hashes()))
    except (NotFoundError, RefusedError):  # release 0.1.0 has no bulk lookup
        return []
    shown = {
        FileState.PUBLISHED: Publication.PUBLISHED,
        FileState.UNPUBLISHED: Publication.UNPUBLISHED,
    }
    names: dict[Publication, list[str]] = {}
    for name, item in zip(folder.names, found, strict=False):
        earlier = None if item.file_state is None else shown.get(item.file_state)
        if earlier is not None and earlier.openness > chosen.openness:
            names.setdefault(earlier, []).append(folder.describe(name))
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


async def send_references(
    client: NodeApi,
    draft: Draft,
    wanted: frozenset[bytes],
    folder: BatchFolder | None,
    key: LedgerKey,
    *,
    is_repeat: bool = False,
) -> dict[str, Any]:
    """Upload a thumbnail of each image in a batch whose file hash is in `wanted`, and return a summary of the upload.

    The node later compares a similar-looking image with the thumbnail, to confirm that it is an edited copy.
    If the batch was registered before (`is_repeat`), images that were erased or withdrawn since are left out.
    """
    held, why = 0, NOT_PUBLISHED
    try:
        if wanted and is_repeat:
            wanted -= await removed_files(client, wanted)
        if folder is None:
            folder = await read_again(draft)
        made = _references(folder, wanted)
        while some := await in_thread(lambda: list(islice(made, REFERENCES_AT_ONCE))):
            held += await _put_references(client, key, some)
    except ClientError as error:
        why += f"; not all thumbnails were sent: {error.diagnostics()}"
        return UploadResult(skipped=why, references=held).after(error).to_json()
    return UploadResult(skipped=why, references=held).to_json()


async def _put_references(client: NodeApi, key: LedgerKey, items: list[tuple[bytes, bytes]]) -> int:
    held = 0

    async def put(some: Sequence[tuple[bytes, bytes]]) -> None:
        nonlocal held
        held += await client.put_references(key, dict(some))

    await send_in_requests(client, items, size_of=lambda item: len(item[1]), put=put)
    return held


def _references(folder: BatchFolder, wanted: frozenset[bytes]) -> Iterator[tuple[bytes, bytes]]:
    from facechain.media.matching.private_image_thumbnail import make_reference
    from facechain.media.pixels.pixel_hashing import decode_image
    from facechain.node.client.batch.batch_reader import read_image_files

    return ((digest, make_reference(decode_image(data))) for digest, data in read_image_files(folder, wanted))
