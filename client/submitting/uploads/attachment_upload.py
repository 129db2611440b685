"""Uploads a batch's file list, attachments and published model. A failure is reported in the receipt, and not raised.

The node says which files it lacks, and how much of each it has. Only the missing data is therefore sent when
an upload is repeated, or a new version is published.
"""

import io
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.base.failures import Failure, FileChanged, failure_of
from facechain.media.dataset.attachments import RecordedFile, in_requests, pieces_of
from facechain.media.dataset.file_list import FileList, FolderSummary, ListedFile
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_LIST
from facechain.media.formats.identification import format_of
from facechain.system.files.file_sources import HEAD_BYTES, StreamSource

from .label_upload import state_of
from .pieces import attach_in_pieces, send_in_requests
from .upload_result import (
    ATTACHMENTS_HELD,
    KEPT_BACK,
    ONLY_LIST_HELD,
    TAKES_NO_ATTACHMENTS,
    UploadResult,
    UploadState,
)

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.media.dataset.published_model import PublishedModel

CHECKED_BYTES: Final = 2**28
"""The most bytes of files to ask the node about in one request, because the node hashes them.

A larger file gets a request of its own.
"""

type Opener = Callable[[str], AbstractContextManager[IO[bytes]]]


class PublishedFiles:
    """A file list, together with the author's folder or archive that has the files.

    The folder or archive is opened when the first file is needed. Call `close` afterwards.
    """

    def __init__(self, data: bytes, path: Path) -> None:
        self.data, self.files, self._path = data, FileList.of(data), path
        self._stack = ExitStack()

    @cached_property
    def summary(self) -> FolderSummary:
        return self.files.summary()

    @cached_property
    def entry(self) -> ListedFile:
        """The list itself, as a file to upload."""
        return ListedFile(OWN_LIST, RecordedFile.of(self.data).digest, len(self.data), is_image=False)

    @cached_property
    def _source(self) -> StreamSource:
        from facechain.client.batch.open_folder_or_archive import open_tree

        return self._stack.enter_context(open_tree(self._path))

    def open(self, name: str) -> AbstractContextManager[IO[bytes]]:
        return io.BytesIO(self.data) if name == OWN_LIST else self._source.open(name)

    def close(self) -> None:
        self._stack.close()

    def images(self, wanted: Collection[bytes]) -> Iterator[tuple[bytes, str, bytes]]:
        """Yield the hash, path and bytes of each wanted image once. Files that have changed are skipped.

        Advancing the iterator does blocking I/O.
        """
        rest = set(wanted)
        for file in self.files:
            if file.is_image and file.digest in rest and (data := _read(file, self.open)) is not None:
                rest.remove(file.digest)
                yield file.digest, file.path, data


async def send_list(client: NodeApi, batch: bytes, folder: PublishedFiles) -> None:
    """Upload the file list for a batch's first part. Raises ClientError."""
    await send_attachments(client, batch, [folder.entry], folder.open)


async def send_folder(
    client: NodeApi,
    batch: bytes,
    folder: PublishedFiles,
    images: UploadResult,
    on_progress: Callable[[str, int, int], None],
) -> tuple[UploadResult, str | None]:
    """Upload a batch's file list and attachments. Return the updated result and any warning.

    `images` is the result of the image upload. If the author withheld the images, only the list is uploaded.
    """
    total = folder.summary.attachment_bytes
    try:
        await send_list(client, batch, folder)
        if images.files_state is UploadState.KEPT_BACK:
            return replace(images, attachments=ONLY_LIST_HELD, attachments_failed=False), None
        refused = await send_attachments(
            client,
            batch,
            folder.files.attachments(),
            folder.open,
            lambda done: on_progress("attached bytes", done, total),
        )
    except ClientError as error:
        return not_uploaded(images, error, "the file list or attachments were")
    warning = (
        "the node does not accept erased, withdrawn, hidden or unpublished images as attachments: "
        f"{join_names(refused)}"
    )
    return replace(
        images, attachments=ATTACHMENTS_HELD, attachments_failed=False
    ), warning if refused else None


def not_uploaded(images: UploadResult, error: ClientError, subject: str) -> tuple[UploadResult, str]:
    """Return the result of a failed upload of attached files, and a warning that begins with `subject`."""
    failure = failure_of(error)
    reason = TAKES_NO_ATTACHMENTS if failure is Failure.NOT_TAKEN else error.message
    result = replace(
        images,
        attachments=f"not uploaded: {reason}",
        attachments_failed=failure not in {Failure.ERASED, Failure.WITHDRAWN},
        attachments_failure=failure,
    )
    return result.after(error), f"{subject} {result.attachments}"


async def lacks_attachments(
    client: NodeApi, batch: bytes, folder: PublishedFiles, upload: UploadResult
) -> bool:
    """Return whether a node has lost attached files that were uploaded earlier, and would accept them again.

    `upload` is the result of that earlier upload.
    """
    try:
        if await client.missing_attachments(batch, [folder.entry.content]):
            return True
        sent = folder.files.attachments() if upload.attachments == ATTACHMENTS_HELD else ()
        for group in in_requests(sent, _size_of, CHECKED_BYTES):
            offsets = await client.missing_attachments(batch, [file.content for file in group])
            if any(offset is not None for offset in offsets.values()):
                return True
    except ClientError as error:
        if state_of(error) is UploadState.UNKNOWN:
            raise
    return False


async def send_attachments(
    client: NodeApi,
    batch: bytes,
    files: Iterable[ListedFile],
    open_file: Opener,
    on_bytes: Callable[[int], object] = lambda _done: None,
) -> list[str]:
    """Upload the files that the node lacks. Return the paths of the images that the node withholds.

    Raises ClientError. If a single file has changed or is refused, the error is raised only after the other
    files were sent.
    """
    upload, groups = (
        _AttachmentUpload(client, batch, open_file, on_bytes),
        in_requests(files, _size_of, CHECKED_BYTES),
    )
    while asked := await in_thread(lambda: next(groups, None)):
        await upload.send(asked)
    if upload.changed:
        raise changed_files(upload.changed)
    if upload.refusal is not None:
        raise upload.refusal
    return upload.withheld


def changed_files(names: Sequence[str]) -> FileChanged:
    """Return the error for files that were not uploaded because they no longer have their signed hashes."""
    return FileChanged(
        f"these files are missing or have changed since they were signed: {join_names(names)}",
        advice="if the change is intentional, submit the folder again with --replaces; otherwise restore the files",
    )


class _AttachmentUpload:
    """Sends a batch's attached files, and notes those that cannot be sent."""

    def __init__(
        self, client: NodeApi, batch: bytes, open_file: Opener, on_bytes: Callable[[int], object]
    ) -> None:
        self._client, self._batch, self._open_file, self._on_bytes = client, batch, open_file, on_bytes
        self._done_bytes = 0
        self._offsets: dict[bytes, int | None] = {}
        self.withheld: list[str] = []
        self.changed: list[str] = []
        self.refusal: ClientError | None = None

    async def send(self, asked: Sequence[ListedFile]) -> None:
        """Ask the node which of these files it lacks, and send those."""
        self._offsets = offsets = await self._client.missing_attachments(
            self._batch, [file.content for file in asked]
        )
        for file in asked:
            if offsets.get(file.digest, 0) is None and await in_thread(
                _is_image_or_gone, file, self._open_file
            ):
                self.withheld.append(file.path)
                del offsets[file.digest]
        lacking = list({file.digest: file for file in asked if file.digest in offsets}.values())
        self._advance(sum(map(_size_of, asked)) - sum(map(_size_of, lacking)))
        await send_in_requests(
            self._client,
            lacking,
            size_of=_size_of,
            put=self._put,
            put_in_pieces=self._put_in_pieces,
            on_refusal=self._note_refusal,
        )

    def _advance(self, size_bytes: int) -> None:
        self._done_bytes += size_bytes
        self._on_bytes(self._done_bytes)

    async def _put(self, files: Sequence[ListedFile]) -> None:
        read = await in_thread(lambda: {file: _read(file, self._open_file) for file in files})
        contents = [data for data in read.values() if data is not None]
        left = await self._client.put_attachments(self._batch, contents) if contents else ()
        self.changed += (file.path for file, data in read.items() if data is None)
        self.withheld += (file.path for file in files if file.digest in left)
        self._advance(sum(map(_size_of, files)))

    async def _put_in_pieces(self, file: ListedFile) -> None:
        with ExitStack() as stack:
            if (stream := await in_thread(_open_checked, stack, file, self._open_file)) is None:
                self.changed.append(file.path)
            else:
                offset = self._offsets[file.digest] or 0
                await attach_in_pieces(
                    self._client, self._batch, file.content, stream, offset=offset, advance=self._advance
                )

    def _note_refusal(self, file: ListedFile, error: ClientError) -> None:
        if failure_of(error) in {Failure.ERASED, Failure.WITHDRAWN}:  # that concerns all files of the batch
            raise error
        if error.code == "image-withheld":
            self.withheld.append(file.path)
        elif self.refusal is None:
            error.message, self.refusal = f"{file.path}: {error.message}", error


def _is_image_or_gone(file: ListedFile, open_file: Opener) -> bool:
    """Return whether a file is an image or cannot be opened.

    A file that cannot be opened may be an erased image that the author has deleted too.
    """
    with suppress(ClientError, KeyError), open_file(file.path) as stream:
        return format_of(stream.read(HEAD_BYTES)) is not None
    return True


def _size_of(file: ListedFile) -> int:
    return file.size_bytes


def _open_checked(stack: ExitStack, file: ListedFile, open_file: Opener) -> IO[bytes] | None:
    """Open a large file, unless it has changed. It is hashed first, since only the listed content may be published."""
    with suppress(ClientError, KeyError):  # the folder or the archive no longer has it
        stream = stack.enter_context(open_file(file.path))
        if RecordedFile.of_pieces(pieces_of(stream)) == file.content:
            return stream
    return None


def _read(file: ListedFile, open_file: Opener) -> bytes | None:
    """Return a listed file, or None if it is missing or has changed."""
    with suppress(ClientError, KeyError), open_file(file.path) as stream:
        if RecordedFile.of(data := stream.read(file.size_bytes + 1)) == file.content:
            return data
    return None


async def send_model(
    client: NodeApi,
    batch: bytes,
    model: PublishedModel,
    *,
    folder: Path,
    images: UploadResult,
    on_progress: Callable[[str, int, int], None],
) -> tuple[UploadResult, str | None]:
    """Upload the generator's file from `folder`, and return the updated result and any warning.

    `batch` is the id of the batch's first part, and `images` is the result of the image upload. Nothing is
    uploaded if the node already has the file, or if the author withheld the images.
    """
    if images.files_state is UploadState.KEPT_BACK:
        return replace(images, attachments=KEPT_BACK, attachments_failed=False), None
    try:
        await send_attachments(
            client,
            batch,
            [model.entry],
            partial(_open_model, folder),
            lambda done: on_progress("attached bytes", done, model.content.size_bytes),
        )
    except ClientError as error:
        return not_uploaded(images, error, "the model was")
    return replace(images, attachments=ATTACHMENTS_HELD, attachments_failed=False), None


@contextmanager
def _open_model(folder: Path, name: str) -> Iterator[IO[bytes]]:
    """Open a file of a batch folder or its zip archive, which may have the folder itself at its top."""
    from facechain.client.batch.open_folder_or_archive import open_tree

    if folder.exists():
        with open_tree(folder) as source:
            if found := [path for path in source.names if path.rpartition("/")[2] == name]:
                with source.open(min(found, key=len)) as file:
                    yield file
                return
    raise FileChanged(f"{folder / name} is missing", advice="restore it")


async def attachment_at_node(client: NodeApi, batch: bytes, file: RecordedFile) -> UploadState:
    """Ask a node whether it has one of a batch's attached files, such as its model, complete on its disk."""
    try:
        return UploadState.FAILED if await client.missing_attachments(batch, [file]) else UploadState.HELD
    except ClientError as error:
        return state_of(error)
