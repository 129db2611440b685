"""Uploads a batch's image files ("objects") to a node.

Plain files are shown in the node's explorer. Encrypted files are for the keys that are granted access to
them.

Only files that the node lacks are sent, so an upload can be repeated. A file that the node refuses does not
stop the others; a failure of the node does. Either is reported in the result and not raised.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, NotFoundError, RefusedError
from facechain.node.client.base.low_level_client import LOOK_UPS_PER_REQUEST
from facechain.node.client.base.node_requests import NodeRefused, NotANode
from facechain.node.client.base.retries import is_line_failure
from facechain.node.wire.limits import MAX_FILE_BYTES

from .pieces import fitting_count, image_in_pieces
from .upload_result import UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.consensus.image_records import Records
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder

    from .attachment_upload import PublishedFiles
    from .outbox import Draft

UPLOADS_AT_ONCE: Final = 8
"""How many images are uploaded in parallel to a node of an older release, which takes one image per request."""

GROUPS_AT_ONCE: Final = 4
"""Enough requests to keep the line busy while the node stores the files of one."""
GROUP_IMAGES: Final = 4_096
GROUP_BYTES: Final = 4 * 2**20
"""Maximum total size of the image files that are read at once. A slow line gets them in several requests."""

SMALLEST_LIMIT_BYTES: Final = 2**20
"""Every node accepts image files up to this size. A node is asked for its own limit only if a file is larger."""

REFUSED_NAMED_MAX: Final = 3
"""Maximum number of refused files that an upload's result lists by name."""

WHOLE_UPLOAD_CODES: Final = frozenset(
    {
        "object-quota",
        "object-folder",
        "not-registered",
        "not-published",
        "request-timeout",
        "wrong-offset",
        "internal",
    }
)
"""Error codes with which a node rejects the upload as a whole, rather than one file. They end the upload."""

SUBMIT_LIST_AGAIN: Final = "to upload them, let the program submit the same list again"

Progress = Callable[[str, int, int], None]
_File: TypeAlias = tuple[bytes, bytes]
"""An image file as its file hash and its bytes."""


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
    listed: PublishedFiles | None = None,
) -> dict[str, Any]:
    """Upload the batch's image files that the node lacks, encrypted if `content_key` is given.

    Files whose hashes are in `erased` are left out. If the batch was registered before (`is_repeat`), so are
    those that were erased or withdrawn since. A `listed` folder need not be decoded again.
    Return an `UploadResult` as JSON.
    """
    unique = [digest for digest in dict.fromkeys(records.file_hashes()) if digest not in erased]
    upload = _Upload(client, len(unique), on_progress)
    try:
        missing = await client.missing_objects(unique) if unique else frozenset()
        if (
            missing
            and is_repeat
            and (removed := await removed_files(client, filter(missing.__contains__, unique), on_progress))
        ):
            missing, erased = missing - removed, erased | removed
            unique = [digest for digest in unique if digest not in removed]
            upload = _Upload(client, len(unique), on_progress)
        if missing is not None:
            upload.count(len(unique) - len(missing))
            if not missing:
                return upload.result()
        wanted = frozenset(unique) if missing is None else missing
        if listed is not None:
            files = listed.images(wanted, upload.names)
        else:
            folder = folder or await read_again(draft)
            hashes, read = _file_reader(
                draft, records, folder, content_key, remaining=unique if erased else None
            )
            upload.names = dict(zip(hashes, folder.names, strict=True))
            files = read(folder, wanted=wanted)
        if missing is None:
            await upload.run(([file] for file in files), UPLOADS_AT_ONCE)
        else:
            await upload.run(_groups(files), GROUPS_AT_ONCE)
    except ClientError as error:
        if error.message.startswith("objects-disabled") and content_key is None:  # retrying cannot help
            return UploadResult(skipped=error.diagnostics()).to_json()
        upload.stop(error)
    await upload.recount(unique)
    return upload.result()


async def send_images(
    client: NodeApi, files: Iterator[_File], names: dict[bytes, str], on_progress: Progress
) -> UploadResult:
    """Upload image files that the node is known to lack. `names` has the name of each by its hash."""
    upload = _Upload(client, len(names), on_progress)
    upload.names = names
    await upload.run(_groups(files), GROUPS_AT_ONCE)
    await upload.recount(list(names))
    return UploadResult.from_json(upload.result())


def _file_reader(
    draft: Draft,
    records: Records,
    folder: BatchFolder,
    content_key: bytes | None,
    *,
    remaining: list[bytes] | None,
) -> tuple[list[bytes], Callable[..., Iterator[_File]]]:
    """Return the registered hashes of the files in `folder`, and the function that reads them for the upload.

    If files were erased, `remaining` has the others. Raise ClientError if the folder has another batch.
    """
    from facechain.node.client.batch.batch_reader import read_image_files

    hashes, is_same, read = records.file_hashes(), folder.records == records, read_image_files
    if content_key is not None:
        from facechain.node.client.batch.encryption import read_encrypted_files

        is_same = folder.manifest_hash == draft.manifest_hash
        read = partial(read_encrypted_files, content_key)
    elif remaining is not None:  # the user may have deleted the erased files too
        hashes = folder.records.file_hashes()
        is_same = set(remaining) <= set(hashes)
    if not is_same:
        raise ClientError(f"{draft.path} now contains a different batch")
    return hashes, read


async def removed_files(
    client: NodeApi, digests: Iterable[bytes], on_progress: Progress = lambda *_: None
) -> frozenset[bytes]:
    """Return those of the files that were erased or withdrawn on the chain, and so must not be sent to a node."""
    return frozenset(await _removals(client, digests, on_progress))


async def _removals(
    client: NodeApi, digests: Iterable[bytes], on_progress: Progress = lambda *_: None
) -> dict[bytes, FileState]:
    """The node answers fastest if the hashes are in the order of their records. Only one answer is held at a time."""
    asked, states, removed = list(digests), (FileState.ERASED, FileState.WITHDRAWN), dict[bytes, FileState]()
    for start in range(0, len(asked), LOOK_UPS_PER_REQUEST):
        try:
            found = await client.find(asked[start : start + LOOK_UPS_PER_REQUEST])
        except (NotFoundError, RefusedError) as error:  # release 0.1.0 has no bulk lookup
            if isinstance(error, NodeRefused) and error.retry_after_seconds is not None:
                raise
            break
        removed |= {item.hash: state for item in found for state in states if item.file_state == state}
        on_progress("compare", start + len(found), len(asked))
    return removed


async def files_at_node(client: NodeApi, digests: Sequence[bytes]) -> UploadState | None:
    """Ask a node whether it has all these files now, apart from erased ones.

    Return None for a node of release 0.1.0, which cannot be asked. Raises ClientError.
    """
    try:
        missing = await client.missing_objects(digests)
    except NotFoundError:  # the node stores no images
        return UploadState.NOT_TAKEN
    if missing is None:
        return None
    removals = await _removals(client, filter(missing.__contains__, digests)) if missing else {}
    if missing - removals.keys():
        return UploadState.FAILED
    if FileState.WITHDRAWN in removals.values():
        return UploadState.WITHDRAWN
    return UploadState.HELD


async def read_again(draft: Draft) -> BatchFolder:
    """Read a batch's images from disk again, to resume an interrupted upload. Raise ClientError if that is impossible."""
    from facechain.node.client.batch.batch_reader import read_batch

    if draft.is_list:
        raise ClientError(
            "a program passed these images as a list, and the outbox keeps only their hashes",
            advice=SUBMIT_LIST_AGAIN,
        )
    return await in_thread(read_batch, Path(draft.path), skip_damaged=True)


async def max_file_bytes(client: NodeApi) -> int:
    """Ask a node for the size in bytes of the largest image file that it accepts.

    If the node states no limit, return the size of the largest file that nodes pass to each other.
    """
    uploads = (await client.status()).content.get("uploads")
    limit = uploads.get("max_file_bytes") if isinstance(uploads, dict) else None
    return limit if isinstance(limit, int) else MAX_FILE_BYTES


class _Upload:
    """Uploads groups of image files concurrently, and counts those that were sent and refused."""

    def __init__(self, client: NodeApi, total: int, on_progress: Progress) -> None:
        self.names: dict[bytes, str] = {}
        self._client = client
        self._total = total
        self._on_progress = on_progress
        self._sent = 0
        self._settled: set[bytes] = set()
        """The files of the current groups that the node has taken or refused."""
        self._not_shared = 0
        self._refused: list[str] = []
        self._failure: ClientError | None = None
        self._takes_pieces = True
        self._max_bytes: int | None = None

    async def run(self, groups: Iterator[list[_File]], at_once: int) -> None:
        """Upload each list of files in `groups`, with `at_once` concurrent requests.

        Errors from reading the files are raised to the caller.
        """
        reading = asyncio.Lock()
        workers = [asyncio.create_task(self._work(groups, reading)) for _ in range(at_once)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)

    def count(self, files: int) -> None:
        """Add `files` to the count of files that the node holds, and report the progress."""
        self._sent += files
        self._on_progress("images", self._sent, self._total)

    def stop(self, error: ClientError) -> None:
        """Abort the upload, and keep the first error as the reason."""
        self._failure = self._failure or error

    async def recount(self, hashes: list[bytes]) -> None:
        """If the upload failed, ask the node how many files it has, since it may have kept some of the last request."""
        if self._failure is not None and not is_line_failure(self._failure):
            with suppress(ClientError):
                if (missing := await self._client.missing_objects(hashes)) is not None:
                    self._sent = self._total - len(missing)

    def result(self) -> dict[str, Any]:
        """Return the summary of the upload, as `send_objects` does."""
        result = UploadResult(sent=self._sent, not_shared=self._not_shared)
        reasons = [self._failure.diagnostics()] if self._failure else []
        reasons += self._refused[:REFUSED_NAMED_MAX]
        if len(self._refused) > REFUSED_NAMED_MAX:
            reasons.append(f"{len(self._refused) - REFUSED_NAMED_MAX} more were refused")
        if reasons and self._sent < self._total:
            result = replace(result, failed=self._total - self._sent, skipped="; ".join(reasons)).after(
                self._failure
            )
        return result.to_json()

    async def _work(self, groups: Iterator[list[_File]], reading: asyncio.Lock) -> None:
        while self._failure is None:
            async with reading:
                group: list[_File] = await in_thread(next, groups, [])
            if not group:
                return
            try:
                await self._send_all([file for file in group if await self._fits(*file)])
            except ClientError as error:
                self.stop(error)

    async def _fits(self, digest: bytes, data: bytes) -> bool:
        """Return whether the file `data` is within the node's size limit. If not, record it as refused.

        `digest` is the file's hash. Sending a larger file may make the node drop the connection.
        """
        if len(data) <= SMALLEST_LIMIT_BYTES:
            return True
        if self._max_bytes is None:
            self._max_bytes = await max_file_bytes(self._client)
        if len(data) > self._max_bytes:
            self._refused.append(
                f"{self.names[digest]} has {len(data):,} bytes, and the node accepts at most "
                f"{self._max_bytes:,} (its setting max_image_mib)"
            )
        return len(data) <= self._max_bytes

    async def _send_all(self, files: list[_File]) -> None:
        """Send files in as many requests as the line needs."""
        retries = self._client.retries()
        while files and self._failure is None:
            count = fitting_count((len(data) for _, data in files), self._client.upload_size.value)
            if count < len(files):  # requests of equal size would end together, and leave the line idle
                count = random.randint((count + 1) // 2, count)  # noqa: S311
            is_in_pieces = not count and self._takes_pieces
            try:
                await self._send(files[: count or 1])
                retries.reset()
            except ClientError as error:
                if is_in_pieces and self._takes_pieces:  # the pieces were repeated already
                    raise
                await retries.pause_or_raise(error)
            settled = self._settled.intersection(digest for digest, _ in files)
            files = [file for file in files if file[0] not in settled]
            self._settled -= settled

    async def _put(self, files: list[_File]) -> None:
        client, size_bytes = self._client, sum(len(data) for _, data in files)
        if len(files) == 1 and size_bytes > client.upload_size.value and self._takes_pieces:
            if await image_in_pieces(client, *files[0]):
                return
            self._takes_pieces = False
        with client.upload_size.measuring(size_bytes):
            if len(files) == 1:
                await client.put_object(*files[0])
            else:
                await client.put_objects([data for _, data in files])

    async def _send(self, files: list[_File]) -> None:
        """Send files in one request. If the node refuses one of them, find it by bisection and send the others."""
        try:
            await self._put(files)
        except ClientError as error:
            if not _is_about_a_file(error):
                raise
            if len(files) == 1:
                self._refused.append(f"{self.names[files[0][0]]}: {error.diagnostics()}")
            else:
                await self._send(files[: len(files) // 2])
                await self._send(files[len(files) // 2 :])
        else:
            self._not_shared += sum(len(data) > MAX_FILE_BYTES for _, data in files)
            self.count(len(files))
        self._settled.update(digest for digest, _ in files)


def _is_about_a_file(error: ClientError) -> bool:
    if isinstance(error, NotANode):  # a reverse proxy may have a lower limit than the node
        return error.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
    return isinstance(error, NodeRefused) and error.code not in WHOLE_UPLOAD_CODES


def _groups(files: Iterator[_File]) -> Iterator[list[_File]]:
    """Split image files into groups, within the limits on file count and total bytes."""
    group: list[_File] = []
    size = 0
    for digest, data in files:
        if group and (size + len(data) > GROUP_BYTES or len(group) == GROUP_IMAGES):
            yield group
            group, size = [], 0
        group.append((digest, data))
        size += len(data)
    if group:
        yield group
