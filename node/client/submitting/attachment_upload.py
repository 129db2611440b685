"""Uploads a batch's file list and attachments. A failure is reported in the receipt, and not raised.

The node says which files it lacks, and how much of each it has. A repeated upload and a second version therefore send
only the rest.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final, TypeAlias

from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile, in_requests, pieces_of
from facechain.media.dataset.file_list import FileList, FolderSummary, ListedFile
from facechain.media.files.file_sources import HEAD_BYTES
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_LIST
from facechain.media.formats.identification import format_of
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError
from facechain.node.client.base.node_requests import NodeRefused

from .label_upload import state_of
from .pieces import attach_in_pieces, fitting_count
from .upload_result import ATTACHMENTS_HELD, ONLY_LIST_HELD, TAKES_NO_ATTACHMENTS, UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.media.files.file_sources import StreamSource
    from facechain.node.client.base.low_level_client import NodeApi

CHECKED_BYTES: Final = 2**28
"""The node hashes the files that it is asked about, so one question covers at most this much, or one file."""

Opener: TypeAlias = Callable[[str], AbstractContextManager[IO[bytes]]]


class PublishedFiles:
    """A file list, and the author's folder or archive. That is opened only if a file is needed; `close` it then."""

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
        from facechain.node.client.batch.published_folder import open_tree

        return self._stack.enter_context(open_tree(self._path))

    def open(self, name: str) -> AbstractContextManager[IO[bytes]]:
        return io.BytesIO(self.data) if name == OWN_LIST else self._source.open(name)

    def close(self) -> None:
        self._stack.close()

    def images(self, wanted: Collection[bytes], names: dict[bytes, str]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the hash and bytes of each wanted image once, and note its path in `names`. Each step blocks."""
        for file in self.files:
            if file.is_image and file.digest in wanted and file.digest not in names:
                names[file.digest] = file.path
                yield file.digest, _read(file, self.open)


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
    """Upload the list and, unless the `images` were kept back, the attachments. Return the result and any warning."""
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
    warning = f"the node takes no erased, withdrawn, hidden or unpublished image as an attachment: {join_names(refused)}"
    return replace(
        images, attachments=ATTACHMENTS_HELD, attachments_failed=False
    ), warning if refused else None


def not_uploaded(images: UploadResult, error: ClientError, subject: str) -> tuple[UploadResult, str]:
    """Return the result of a failed upload of attached files, and a warning that begins with `subject`."""
    state, reason = state_of(error), error.diagnostics()
    may_pass = state not in {UploadState.NONE_DUE, UploadState.WITHDRAWN}
    if state is UploadState.NOT_TAKEN:
        reason = TAKES_NO_ATTACHMENTS
    retry = ". To try again, run `facechain submit --resume`" if may_pass else ""
    result = replace(images, attachments=f"not uploaded: {reason}", attachments_failed=may_pass)
    if not result.are_attachments_refused:
        result = result.after(error)
    return result, f"{subject} {result.attachments}{retry}"


async def lacks_attachments(
    client: NodeApi, batch: bytes, folder: PublishedFiles, upload: UploadResult
) -> bool:
    """Ask a node whether it has lost files that `upload` delivered, and would take them again."""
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
    """Upload those files that the node lacks, and return the paths of the images that it refuses. Raises ClientError."""
    groups, refused, done = in_requests(files, _size_of, CHECKED_BYTES), list[str](), 0

    def advance(size_bytes: int) -> None:
        nonlocal done
        done += size_bytes
        on_bytes(done)

    while asked := await in_thread(lambda: next(groups, None)):
        offsets = await client.missing_attachments(batch, [file.content for file in asked])
        for file in asked:
            if offsets.get(file.digest, 0) is None and await in_thread(_is_image_or_gone, file, open_file):
                refused.append(file.path)
                del offsets[file.digest]
        lacking = {file.digest: file for file in asked if file.digest in offsets}.values()
        advance(sum(map(_size_of, asked)) - sum(map(_size_of, lacking)))
        rest, retries = list(lacking), client.retries()
        while rest:
            if not (count := fitting_count(map(_size_of, rest), min(client.upload_size.value, PIECE_BYTES))):
                file = rest.pop(0)
                if not await _send_large(
                    client, batch, file, open_file, offset=offsets[file.digest] or 0, advance=advance
                ):
                    refused.append(file.path)
                continue
            contents = await in_thread(_read_all, rest[:count], open_file)
            try:
                with client.upload_size.measuring(sum(map(len, contents))):
                    left = await client.put_attachments(batch, contents)
            except ClientError as error:
                await retries.pause_or_raise(error)
                continue
            retries.reset()
            refused += (file.path for file in rest[:count] if file.digest in left)
            advance(sum(map(len, contents)))
            del rest[:count]
    return refused


async def _send_large(
    client: NodeApi,
    batch: bytes,
    file: ListedFile,
    open_file: Opener,
    *,
    offset: int,
    advance: Callable[[int], None],
) -> bool:
    """Send a file in pieces, from `offset` on. Return False if the node refuses the image."""
    try:
        with ExitStack() as stack:
            stream = await in_thread(_open_checked, stack, file, open_file)
            await attach_in_pieces(client, batch, file.content, stream, offset=offset, advance=advance)
    except NodeRefused as error:
        if error.code != "image-withheld":
            raise
        return False
    return True


def _is_image_or_gone(file: ListedFile, open_file: Opener) -> bool:
    """The author may have deleted an erased image too."""
    with suppress(ClientError, KeyError), open_file(file.path) as stream:
        return format_of(stream.read(HEAD_BYTES)) is not None
    return True


def _size_of(file: ListedFile) -> int:
    return file.size_bytes


def _open_checked(stack: ExitStack, file: ListedFile, open_file: Opener) -> IO[bytes]:
    """Hash a large file before its first piece leaves, since only the listed content was meant to be published."""
    try:
        stream = stack.enter_context(open_file(file.path))
    except KeyError:  # an archive no longer has it
        raise _changed(file) from None
    if RecordedFile.of_pieces(pieces_of(stream)) != file.content:
        raise _changed(file)
    return stream


def _read_all(files: Sequence[ListedFile], open_file: Opener) -> list[bytes]:
    return [_read(file, open_file) for file in files]


def _read(file: ListedFile, open_file: Opener) -> bytes:
    try:
        with open_file(file.path) as stream:
            data = stream.read(file.size_bytes + 1)
    except KeyError:
        raise _changed(file) from None
    if RecordedFile.of(data) != file.content:
        raise _changed(file)
    return data


def _changed(file: ListedFile) -> ClientError:
    return ClientError(
        f"{file.path} has changed since its folder was signed",
        advice="restore it, or submit the folder again as a new version",
    )
