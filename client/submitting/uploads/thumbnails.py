"""Uploads the thumbnails of an unpublished batch, which the node uses to recognise edited copies."""

from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError

from .file_upload import read_again, removed_files
from .pieces import send_in_requests
from .upload_result import NOT_PUBLISHED, UploadResult

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft
    from facechain.consensus.base.signing import LedgerKey

REFERENCES_AT_ONCE: Final = 64


async def send_references(
    client: NodeApi,
    draft: Draft,
    wanted: frozenset[bytes],
    folder: BatchFolder | None,
    key: LedgerKey,
    *,
    is_repeat: bool = False,
    paths: Sequence[Path] = (),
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
            folder = await read_again(draft, paths)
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
    from facechain.client.batch.batch_reader import read_image_files
    from facechain.media.matching.private_image_thumbnail import make_reference
    from facechain.media.pixels.pixel_hashing import decode_image

    return ((digest, make_reference(decode_image(data))) for digest, data in read_image_files(folder, wanted))
