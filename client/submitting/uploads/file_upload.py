"""Uploads a batch's image files ("objects") to a node, or the thumbnails of an unpublished batch.

Plain files are shown in the node's explorer. Encrypted files are for the keys that are granted access to
them. The node uses thumbnails to recognise edited copies.

Only files that the node lacks are sent, so an upload can be repeated. A file that the node refuses, or that has
changed, does not stop the others; a failure of the node does. Either is reported in the result and not raised.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.client.base.failures import Failure, FileChanged, failure_of, is_line_failure
from facechain.client.base.low_level_client import LOOK_UPS_PER_REQUEST, NodeApi
from facechain.consensus.base.steps import Command, Step, StepKind
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.node.wire.limits import MAX_FILE_BYTES, SMALLEST_LIMIT_BYTES

from .attachment_upload import PublishedFiles, changed_files
from .pieces import image_in_pieces, send_in_requests
from .upload_result import NOT_PUBLISHED, UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.image_records import Records


GROUPS_AT_ONCE: Final = 4
"""The number of parallel bulk uploads. They keep the connection busy while the node stores files."""
GROUP_IMAGES: Final = 4_096
GROUP_BYTES: Final = 4 * 2**20
"""The maximum total size of the image files that are read at once.

On a slow connection, they are sent in several requests.
"""

REFUSED_NAMED_MAX: Final = 3
"""Maximum number of refused files that an upload's result lists by name."""


Progress = Callable[[str, int, int], None]
type _File = tuple[bytes, str, bytes]
"""An image file as its file hash, its name and its bytes."""
REFERENCES_AT_ONCE: Final = 64


async def send_objects(
    client: NodeApi,
    draft: Draft,
    records: Records,
    folder: BatchFolder | None,
    on_progress: Progress,
    *,
    content_key: bytes | None = None,
    erased: frozenset[bytes] = frozenset(),
    is_repeat: bool = False,
    known_removed: frozenset[bytes] = frozenset(),
    listed: PublishedFiles | None = None,
    paths: Sequence[Path] = (),
) -> dict[str, Any]:
    """Upload the batch's image files that the node lacks, and return an `UploadResult` as JSON.

    The files are encrypted if `content_key` is given. Files whose hashes are in `erased` are skipped. If the
    batch was registered before (`is_repeat`), files that were erased or withdrawn since are skipped too. If
    `listed` is given, the files are found through its file list, and are not decoded again. `paths` are
    those of a program's list.
    """
    unique = [digest for digest in dict.fromkeys(records.file_hashes()) if digest not in erased]
    upload = ImageUpload(client, unique, on_progress)
    try:
        missing = await client.missing_objects(unique) if unique else frozenset()
        if missing and is_repeat:
            removed = await removed_files(client, filter(missing.__contains__, unique), on_progress)
            removed |= known_removed & missing  # a lookup does not find the files of a batch in the mempool
            upload = ImageUpload(client, [digest for digest in unique if digest not in removed], on_progress)
        upload.count([digest for digest in unique if digest not in missing])
        if not (wanted := frozenset(upload.unsent)):
            return (await upload.result()).to_json()
        if listed is not None:
            await upload.run(listed.images(wanted), ((file.digest, file.path) for file in listed.files))
        elif folder is None and content_key is None and paths:
            from facechain.client.batch.image_list_as_folder import read_paths

            await upload.run(read_paths(paths, wanted), ())
        elif folder is not None or content_key is not None or draft.is_list:
            folder = folder or await read_again(draft, paths)
            files = _read_folder(draft, folder, content_key, wanted)
            hashes = (folder.records if content_key is None else records).file_hashes()
            names = dict(zip(hashes, folder.names, strict=True))
            await upload.run(((digest, names[digest], data) for digest, data in files), names.items())
        else:
            await _send_by_hash(upload, Path(draft.path))
    except ClientError as error:
        if failure_of(error) is Failure.NOT_TAKEN and content_key is None:  # retrying cannot help
            return UploadResult(skipped=error.diagnostics()).to_json()
        upload.stop(error)
    return (await upload.result()).to_json()


async def _send_by_hash(upload: ImageUpload, path: Path) -> None:
    """Resume the upload for a batch that was signed earlier.

    The files are found by their hashes, so the images need not be decoded again.
    """
    from facechain.client.batch.hashed_copy import open_copy

    if not await in_thread(path.exists):
        raise FileChanged(
            f"{path} no longer exists",
            advice=Step(
                "restore it, or run ",
                Command("facechain submit --batch COPY --upload-only"),
                kind=StepKind.REPEATS,
            ),
        )
    with ExitStack() as stack:
        copy = await in_thread(stack.enter_context, open_copy(path, lambda *_: None))
        await upload.run(copy.read_images(list(upload.unsent)), ())


def _read_folder(
    draft: Draft, folder: BatchFolder, content_key: bytes | None, wanted: frozenset[bytes]
) -> Iterator[tuple[bytes, bytes]]:
    """Return the hash and bytes of each wanted file as it is uploaded, leaving out those that have changed."""
    from facechain.client.batch.batch_reader import read_image_files

    if content_key is None:
        return read_image_files(folder, wanted, skip_changed=True)
    from facechain.client.batch.encryption import read_encrypted_files

    if folder.manifest_hash != draft.manifest_hash:
        raise FileChanged(f"{draft.path} now contains a different batch", advice="restore its files")
    return read_encrypted_files(content_key, folder, wanted)


async def removed_files(
    client: NodeApi, digests: Iterable[bytes], on_progress: Progress = lambda *_: None
) -> frozenset[bytes]:
    """Return those of the files that were erased or withdrawn on the chain, and so must not be sent to a node."""
    return frozenset(await files_in_states(client, digests, on_progress))


async def files_in_states(
    client: NodeApi,
    digests: Iterable[bytes],
    on_progress: Progress = lambda *_: None,
    states: Sequence[FileState] = (FileState.ERASED, FileState.WITHDRAWN),
) -> dict[bytes, FileState]:
    """Ask the node about files, and return the state of each file that is in one of `states`.

    The node answers fastest if the hashes are in the order of their records. Only one answer is kept in
    memory at a time.
    """
    asked, removed = list(digests), dict[bytes, FileState]()
    for start in range(0, len(asked), LOOK_UPS_PER_REQUEST):
        found = await client.find(asked[start : start + LOOK_UPS_PER_REQUEST])
        removed |= {item.hash: state for item in found for state in states if item.file_state == state}
        on_progress("compare", start + len(found), len(asked))
    return removed


async def files_at_node(client: NodeApi, digests: Sequence[bytes]) -> UploadState:
    """Ask a node whether it has all these files now, apart from erased ones. Raises ClientError."""
    try:
        missing = await client.missing_objects(digests)
    except NotFoundError:  # the node stores no images
        return UploadState.NOT_TAKEN
    removals = await files_in_states(client, filter(missing.__contains__, digests)) if missing else {}
    if missing - removals.keys():
        return UploadState.FAILED
    if FileState.WITHDRAWN in removals.values():
        return UploadState.WITHDRAWN
    return UploadState.HELD


async def read_again(draft: Draft, paths: Sequence[Path]) -> BatchFolder:
    """Read a batch's images from disk again, to resume an interrupted upload. Raise ClientError if that is impossible."""
    from facechain.client.batch.batch_reader import read_batch, read_images

    if paths:
        return await in_thread(read_images, paths)
    if draft.is_list:
        raise FileChanged(
            "a program passed these images as bytes, and the outbox keeps only their hashes",
            advice="to upload the images, have the program submit the same list again",
        )
    return await in_thread(read_batch, Path(draft.path), skip_damaged=True)


async def max_file_bytes(client: NodeApi) -> int:
    """Ask a node for the size in bytes of the largest image file that it accepts.

    If the node states no limit, return the size of the largest file that nodes pass to each other.
    """
    uploads = (await client.status()).content.get("uploads")
    limit = uploads.get("max_file_bytes") if isinstance(uploads, dict) else None
    return limit if isinstance(limit, int) else MAX_FILE_BYTES


class ImageUpload:
    """Uploads image files in parallel requests, and notes which were sent, refused or not found."""

    def __init__(self, client: NodeApi, hashes: Sequence[bytes], on_progress: Progress) -> None:
        """Prepare the upload. `hashes` lists the files that the node should have, without duplicates."""
        self._client, self._hashes, self._on_progress = client, hashes, on_progress
        self.unsent = dict.fromkeys(hashes)
        """The files that the node has neither taken nor refused so far, in order."""
        self._sent = self._not_shared = 0
        self._refused: list[str] = []
        self._failure: ClientError | None = None
        self._max_bytes: int | None = None

    async def run(self, files: Iterator[_File], names: Iterable[tuple[bytes, str]]) -> None:
        """Upload `files`, an iterator that may block. Errors from reading it are raised to the caller.

        An expected file that the iterator does not yield is reported as changed, under its name in `names`.
        """
        groups, reading = _groups(files), asyncio.Lock()
        workers = [asyncio.create_task(self._work(groups, reading)) for _ in range(GROUPS_AT_ONCE)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)
        if self.unsent and self._failure is None:
            known = await in_thread(lambda: {digest: name for digest, name in names if digest in self.unsent})
            self.stop(changed_files([known.get(digest, f"image {digest.hex()}") for digest in self.unsent]))

    def count(self, hashes: Sequence[bytes]) -> None:
        """Note that the node has these files, and report the progress."""
        for digest in hashes:
            del self.unsent[digest]
        self._sent += len(hashes)
        self._on_progress("images", self._sent, len(self._hashes))

    def stop(self, error: ClientError) -> None:
        """Abort the upload, and keep the first error as the reason."""
        self._failure = self._failure or error

    async def result(self) -> UploadResult:
        """Return the summary of the upload.

        After a failure, the node is asked which files it has, since it may have stored part of the last
        request.
        """
        total = len(self._hashes)
        if self._failure is not None and not is_line_failure(self._failure):
            with suppress(ClientError):
                self._sent = total - len(await self._client.missing_objects(self._hashes))
        result = UploadResult(sent=self._sent, not_shared=self._not_shared)
        reasons = [self._failure.diagnostics()] if self._failure else []
        reasons += self._refused[:REFUSED_NAMED_MAX]
        if len(self._refused) > REFUSED_NAMED_MAX:
            reasons.append(f"{len(self._refused) - REFUSED_NAMED_MAX} more were refused")
        if reasons and self._sent < total:
            return replace(result, failed=total - self._sent, skipped="; ".join(reasons)).after(self._failure)
        return result

    async def _work(self, groups: Iterator[list[_File]], reading: asyncio.Lock) -> None:
        while self._failure is None:
            async with reading:
                group: list[_File] = await in_thread(next, groups, [])
            if not group:
                return
            try:
                await send_in_requests(
                    self._client,
                    [file for file in group if await self._fits(file)],
                    size_of=lambda file: len(file[2]),
                    put=self._put,
                    put_in_pieces=self._put_in_pieces,
                    on_refusal=lambda file, error: self._note_refusal(file, f": {error.diagnostics()}"),
                )
            except ClientError as error:
                self.stop(error)

    async def _fits(self, file: _File) -> bool:
        """Return whether a file is within the node's size limit, since a larger one may make it drop the connection."""
        if (size_bytes := len(file[2])) <= SMALLEST_LIMIT_BYTES:
            return True
        if self._max_bytes is None:
            self._max_bytes = await max_file_bytes(self._client)
        if size_bytes > self._max_bytes:
            limit = f"the node accepts at most {self._max_bytes:,} (its max_image_mib setting)"
            self._note_refusal(file, f" has {size_bytes:,} bytes, and {limit}")
        return size_bytes <= self._max_bytes

    async def _put(self, files: Sequence[_File]) -> None:
        if len(files) == 1:
            await self._client.put_object(files[0][0], files[0][2])
        else:
            await self._client.put_objects([data for _, _, data in files])
        self._note_sent(files)

    async def _put_in_pieces(self, file: _File) -> None:
        await image_in_pieces(self._client, file[0], file[2])
        self._note_sent([file])

    def _note_sent(self, files: Sequence[_File]) -> None:
        self._not_shared += sum(len(data) > MAX_FILE_BYTES for _, _, data in files)
        self.count([digest for digest, _, _ in files])

    def _note_refusal(self, file: _File, reason: str) -> None:
        del self.unsent[file[0]]
        self._refused.append(file[1] + reason)


def _groups(files: Iterator[_File]) -> Iterator[list[_File]]:
    """Split image files into groups, within the limits on file count and total bytes."""
    group: list[_File] = []
    size = 0
    for file in files:
        if group and (size + len(file[2]) > GROUP_BYTES or len(group) == GROUP_IMAGES):
            yield group
            group, size = [], 0
        group.append(file)
        size += len(file[2])
    if group:
        yield group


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
