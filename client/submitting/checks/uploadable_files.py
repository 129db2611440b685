"""Refuses to sign a batch whose files could not be uploaded, because they are gone or too large for the node.

Readers could never fetch such a batch whole. Files that the node already has do not count.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, NotFoundError, RefusedError
from facechain.client.base.failures import FileChanged
from facechain.client.batch.hashed_copy import open_copy
from facechain.client.batch.image_list_as_folder import read_paths
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch, drop_command
from facechain.client.submitting.removals.pending_erasures import PendingErasures
from facechain.client.submitting.uploads.file_upload import max_file_bytes, read_again
from facechain.client.submitting.uploads.upload_result import UploadResult, UploadState
from facechain.consensus.base.steps import Step
from facechain.media.dataset.file_list import FileList
from facechain.media.files.image_finder import join_names
from facechain.system.errors import FileRejected

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


async def check_sizes(client: NodeApi, draft: Draft, files: Mapping[bytes, tuple[str, int]]) -> None:
    """Raise RefusedError if the node would refuse one of `files`, which are names and sizes by hash.

    A node that does not answer is asked again before the batch is signed.
    """
    if not files or not draft.uploads_files or draft.is_encrypted:  # encrypting checks the sizes itself
        return
    names = []
    with suppress(ClientError):
        limit = await max_file_bytes(client)
        large = [digest for digest, (_, size_bytes) in files.items() if size_bytes > limit]
        missing = await client.missing_objects(large) if large else frozenset()
        names = [f"{files[digest][0]} ({files[digest][1]:,} bytes)" for digest in large if digest in missing]
    if names:
        raise RefusedError(
            f"nothing was signed, because the node accepts images of at most {limit:,} bytes: {join_names(names)}",
            advice="save these images as smaller files, ask the node's operator to raise the max_image_mib setting, "
            "or register the batch without its files by adding --no-objects",
        )


async def check_saved_files(client: NodeApi, outbox: Outbox, batch: OutboxBatch) -> None:
    """Read the files of an unsigned batch in the outbox again, and raise ClientError if they could not be uploaded."""
    draft = await in_thread(batch.draft)
    if draft.is_from_marking_client or not draft.uploads_files:
        return
    hashes = list(dict.fromkeys((await in_thread(batch.records)).file_hashes()))
    try:
        wanted = set(await client.missing_objects(hashes))
    except NotFoundError:  # the node stores no images
        return
    wanted.difference_update(await in_thread(PendingErasures(outbox.root).hashes))
    found: dict[bytes, tuple[str, int]] = {}
    if draft.is_encrypted:
        is_whole = not wanted or await _is_unchanged(batch, draft)
    else:
        attached = await in_thread(_attachments, batch)
        found = await in_thread(lambda: dict(_readable(batch, draft, wanted, attached)))
        is_whole = found.keys() >= wanted | attached
    if not is_whole:
        drop = drop_command(batch.path.name, outbox.data_dir)
        raise FileChanged(
            f"nothing was signed, because files of {draft.source} that must be uploaded are missing or have changed",
            advice=Step("restore them or submit the images again; to discard the draft, run ", drop),
        )
    await check_sizes(client, draft, {digest: found[digest] for digest in wanted & found.keys()})


def needs_programs_bytes(batch: OutboxBatch) -> bool:
    """Return whether files are still to be uploaded that a program passed as bytes, and that are saved nowhere."""
    with suppress(CheckFailedError, OSError):
        draft, receipt = batch.draft(), batch.receipt()
        if draft.is_list and draft.uploads_files and not batch.paths():
            upload = UploadResult() if receipt is None else UploadResult.from_json(receipt["objects"])
            return upload.files_state in {UploadState.UNKNOWN, UploadState.FAILED}
    return False


async def _is_unchanged(batch: OutboxBatch, draft: Draft) -> bool:
    with suppress(ClientError):
        return (await read_again(draft, await in_thread(batch.paths))).manifest_hash == draft.manifest_hash
    return False


def _attachments(batch: OutboxBatch) -> set[bytes]:
    listed = batch.file_list()
    return set() if listed is None else {file.digest for file in FileList.of(listed).attachments()}


def _readable(
    batch: OutboxBatch, draft: Draft, images: Collection[bytes], attached: Collection[bytes]
) -> Iterator[tuple[bytes, tuple[str, int]]]:
    """Yield the hash of each of these files that is still there, with an image's name and size."""
    if draft.is_list:
        yield from ((digest, (name, len(data))) for digest, name, data in read_paths(batch.paths(), images))
    elif images or attached:
        with (
            suppress(ClientError, FileRejected, OSError),
            open_copy(Path(draft.path), lambda *_: None) as copy,
        ):
            yield from ((digest, ("", 0)) for digest in attached if digest in copy.hashes)
            yield from ((digest, (name, len(data))) for digest, name, data in copy.read_images(images))
