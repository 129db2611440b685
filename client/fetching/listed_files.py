"""Downloads the images and attachments of a file list to their paths, and verifies each file's hash."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_pieces
from facechain.client.base.errors import NotFoundError, RefusedError, UnreachableError
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile, in_requests
from facechain.media.dataset.file_list import ListedFile, shard_holding
from facechain.system.file_locks import RETRY_SECONDS
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.locks import take_turn
from facechain.system.files.synced import sync_tree

from .fetch_nodes import FetchNodes, is_gone
from .image_files import ImageFiles, Match, Origin, in_groups
from .results import WRONG_FILE
from .tree_writer import IN_THE_WAY, TreeWriter

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.batch_evidence import BatchMember


class ListedImageFiles(ImageFiles):
    """The images of a batch, stored under their author's paths.

    A file is accepted only if it has the registered bytes. Having the same pixels is not enough.
    """

    def __init__(
        self,
        folder: Path,
        on_count: Callable[[int], object],
        tree: TreeWriter,
        paths: Mapping[str, str],
        shards: Mapping[str, bool],
    ) -> None:
        """Find the images that are already in the folder.

        `paths` maps each image's stem to its path. `shards` maps each shard's path to whether the folder has
        an intact copy of it.
        """
        self._tree, self._paths = tree, paths
        held_by = ((stem, shard_holding(path, shards)) for stem, path in paths.items() if shards)
        self._packed = {stem: shards[shard] for stem, shard in held_by if shard is not None}
        """For each image that is in a shard, whether that shard is here."""
        self.not_written: list[str] = []
        """The paths of withdrawn or erased images that were kept, because the files are the user's."""
        self._shards = shards
        self.shards_with_gone: set[str] = set()
        """The shards in the folder that have withdrawn or erased images."""
        super().__init__(folder, on_count)

    def _find_earlier(self) -> dict[str, list[str]]:
        return {
            stem: [path]
            for stem, path in self._paths.items()
            if self._packed.get(stem) or self._tree.exists(path)
        }

    def obtainable(self, images: Sequence[BatchMember]) -> Sequence[BatchMember]:
        return [image for image in images if image.stem not in self._packed]

    def name_of(self, stem: str) -> str:
        return self._paths[stem]

    def keep(self, images: Sequence[BatchMember]) -> None:
        """Accept the existing files that match their records.

        A file that differs and that `fetch` may not repair is recorded as failed.
        """
        for image in images:
            if self._packed.get(image.stem):  # `verify` looks inside the shard
                self._count(image, self._paths[image.stem], Origin.KEPT, Match.BOTH)
        for group in in_groups(self._read_intact(self.obtainable(images))):
            self._add_genuine(group, Origin.KEPT)

    def _read_intact(self, images: Sequence[BatchMember]) -> Iterator[tuple[BatchMember, bytes]]:
        for image in images:
            path = self._paths[image.stem]
            data = self._tree.read(path, MAX_FILE_BYTES)
            if sha256(data) == image.record.file_hash:
                yield image, data
            elif not self._tree.may_repair(path):
                self.failed[image.stem] = IN_THE_WAY

    def remove(self, image: BatchMember) -> None:
        """Delete the image's file if `fetch` wrote it. A shard is never changed."""
        path = self._paths[image.stem]
        if (shard := shard_holding(path, self._shards)) is None:
            self.remove_path(path, image.record.file_hash)
        elif self._tree.exists(shard):
            self.shards_with_gone.add(shard)

    def remove_path(self, path: str, digest: bytes) -> None:
        (self.deleted if self._tree.remove(path, digest) else self.not_written).append(path)

    def sync(self) -> None:
        """Sync the whole tree, with its attachments and its new folders."""
        sync_tree(self._folder)

    def _save(self, image: BatchMember, data: bytes, origin: Origin, match: Match) -> None:
        path = self._paths[image.stem]
        if match is Match.PIXELS:
            return
        if origin is Origin.KEPT or self._tree.write(path, data):
            self._count(image, path, origin, match)
        else:
            self.failed[image.stem] = IN_THE_WAY


class AttachmentFiles:
    """Downloads the attachments that a folder lacks, and notes what became of each."""

    def __init__(self, nodes: FetchNodes, tree: TreeWriter, on_bytes: Callable[[int], object]) -> None:
        """Prepare the download. `on_bytes` is called with the total bytes finished so far."""
        self._nodes, self._tree, self._on_bytes = nodes, tree, on_bytes
        self._batch = nodes.batch.parts[0].id
        self._done_bytes = 0
        self._present: set[str] = set()
        self._missing: list[ListedFile] = []
        self._is_gone = False
        self.failed: dict[str, str] = {}
        self.gone: list[ListedFile] = []
        """The attachments that are copies of the batch's withdrawn or erased images."""

    @property
    def present(self) -> int:
        """How many of the attachments are in the folder."""
        return len(self._present)

    @property
    def missing(self) -> list[str]:
        """The paths of the attachments that no node has sent."""
        return [file.path for file in self._missing]

    async def gather(self, files: Callable[[], Iterable[ListedFile]], gone: Collection[bytes]) -> None:
        """Download all `files`, except those whose hashes are in `gone`.

        Each node is asked only for the files that the previous nodes lacked.
        """
        self.gone = [file for file in files() if file.digest in gone] if gone else []

        async def get(client: NodeApi) -> list[bytes]:
            try:
                await self._get_from(client, files(), gone)
            finally:
                if has_failed := WRONG_FILE in self.failed.values():
                    self._nodes.on_wrong_file()
            return [] if has_failed or self._is_gone else [file.digest for file in self._missing]

        await self._nodes.gather(get)

    async def _get_from(self, client: NodeApi, files: Iterable[ListedFile], gone: Collection[bytes]) -> None:
        self._done_bytes, missing, self._missing = 0, self._missing, []
        try:
            for step in in_requests(files, lambda file: file.size_bytes):
                open_files = (file for file in step if file.digest not in gone and not self._is_settled(file))
                await self._get(client, await in_thread(list, self._lacking(open_files)))
                self._done_bytes += sum(file.size_bytes for file in step)
                self._on_bytes(self._done_bytes)
        except UnreachableError:
            self._missing = [file for file in missing if not self._is_settled(file)]
            raise

    def _is_settled(self, file: ListedFile) -> bool:
        return file.path in self._present or file.path in self.failed

    async def _get(self, client: NodeApi, files: Sequence[ListedFile]) -> None:
        try:
            if files and files[0].size_bytes > PIECE_BYTES:
                with await self._turn():
                    for file in await in_thread(list, self._lacking(files)):
                        await self._get_large(client, file)
            elif files:
                sent = await client.attachments(self._batch, [file.digest for file in files])
                await in_thread(self._save_all, files, sent)
        except (NotFoundError, RefusedError) as error:
            self._is_gone |= is_gone(error)
            self._missing += files

    async def _turn(self) -> ExitStack:
        """Wait until no other fetch downloads a large file into this folder, since both would append to one file."""
        while True:
            with suppress(BlockingIOError):
                return take_turn(Path(self._tree.root), wait=False)
            await asyncio.sleep(RETRY_SECONDS)

    def _lacking(self, files: Iterable[ListedFile]) -> Iterator[ListedFile]:
        for file in files:
            if self._tree.has(file.path, file.digest):
                self._tree.drop_partial(file.digest)
                self._present.add(file.path)
            elif self._tree.exists(file.path) and not self._tree.may_repair(file.path):
                self.failed[file.path] = IN_THE_WAY
            elif file.digest in self._nodes.stopped:
                self._missing.append(file)
            elif file.size_bytes:
                yield file
            else:
                self._save_all([file], [b""])

    def _save_all(self, files: Sequence[ListedFile], contents: Sequence[bytes]) -> None:
        for file, data in zip(files, contents, strict=True):
            if RecordedFile.of(data) == file.content:
                self._note(file, is_written=self._tree.write(file.path, data))
            elif data:
                self.failed[file.path] = WRONG_FILE
            else:
                self._missing.append(file)

    def _note(self, file: ListedFile, *, is_written: bool) -> None:
        if is_written:
            self._present.add(file.path)
        else:
            self.failed[file.path] = IN_THE_WAY

    async def _get_large(self, client: NodeApi, file: ListedFile) -> None:
        is_whole, start = False, await in_thread(self._tree.partial_bytes, file.digest)
        try:
            if start:
                with suppress(OSError):  # some mounts cannot append to a file; any other cause recurs below
                    is_whole = await self._complete(client, file, start)
            if not is_whole:  # a power cut may have damaged the earlier pieces
                is_whole = await self._complete(client, file, 0)
        except NotFoundError, RefusedError:
            await in_thread(self._tree.drop_partial, file.digest)
            raise
        if is_whole:
            self._note(file, is_written=await in_thread(self._tree.finish_partial, file.digest, file.path))
        else:
            self.failed[file.path] = WRONG_FILE
        await in_thread(self._tree.drop_partial, file.digest)

    async def _complete(self, client: NodeApi, file: ListedFile, start: int) -> bool:
        with await in_thread(partial(self._tree.open_partial, file.digest, is_new=not start)) as stream:
            size_bytes = start
            async for piece in download_pieces(client, self._batch, file.content, start):
                size_bytes += await in_thread(partial(stream.write, piece))
                self._on_bytes(self._done_bytes + size_bytes)
        return await in_thread(self._tree.partial_content, file.digest) == file.content
