"""Fetches a batch that has a file list, with the same paths as in the author's folder.

An existing folder that already has those files can be adopted instead. Only the files `facechain.*` are
added, at the top level. If the list is not available, the images get the standard layout of `fetch`.
"""

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.consensus.base.exit_codes import advice_of
from facechain.media.dataset.attachments import RecordedFile, recorded_list
from facechain.media.dataset.fetched_texts import listed_registration
from facechain.media.dataset.file_list import LIST_BYTES_MAX, FileList, ListedFile, shard_holding
from facechain.media.dataset.layout import IMAGES, REGISTRATION_FILE
from facechain.media.dataset.registration_file import read_registration, write_registration
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import (
    OWN_CHECKSUMS,
    OWN_FILES,
    OWN_LIST,
    OWN_REGISTRATION,
    paths_matching,
)
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import staged, write_file
from facechain.system.files.bounded_read import read_file
from facechain.system.files.file_names import is_junk_file
from facechain.system.files.file_sources import FolderSource
from facechain.system.files.temporary import is_temporary, remove_leftovers_of_all_hosts
from facechain.system.resources import free_bytes

from .data_set_files import create_folder
from .fetch_nodes import FetchNodes, is_gone
from .listed_files import AttachmentFiles, ListedImageFiles
from .tree_writer import IN_THE_WAY, TreeWriter

if TYPE_CHECKING:
    from facechain.client.submitting.request import Progress
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch

    from .results import FetchedBatch
    from .written_files import WrittenFiles

_OTHER_SHARD: Final = (
    "this shard differs from the listed one; download it again from wherever the author hosts the data set"
)
_NUMBERED: Final = f"so the images are numbered in {IMAGES}/, without the author's paths and attachments"


@dataclass(frozen=True, slots=True, kw_only=True)
class NoList:
    """Why `fetch` cannot use a file list, and so names the images by number instead of by their original paths.

    If the batch never had a file list, nothing is wrong, and the fields keep their defaults.
    """

    warning: str | None = None
    is_missing: bool = False
    """Whether the file list is reported as missing, because a node should have sent it."""

    def added_to(self, found: FetchedBatch) -> FetchedBatch:
        warnings = found.warnings if self.warning is None else (*found.warnings, self.warning)
        missing = (OWN_LIST, *found.missing_attachments) if self.is_missing else found.missing_attachments
        return replace(found, warnings=warnings, missing_attachments=missing)


async def find_authors_folder(
    nodes: FetchNodes, folder: Path, written: WrittenFiles
) -> AuthorsFolder | NoList:
    """Get and check a batch's file list: from the folder of an earlier run, or else from a node.

    Raises:
        CheckFailedError: the list is not the registered one, is unsafe, or does not have the batch's images.
    """
    batch = nodes.batch
    if (recorded := recorded_list(batch.provenance)) is None:
        return NoList()
    if len(batch.parts) != batch.provenance.header.part_count:
        return NoList(warning=f"this is only part of a published folder, {_NUMBERED}")
    data = await in_thread(_earlier_list, folder / OWN_LIST, recorded) or await nodes.download(
        recorded.digest, lambda client: download_list(client, batch.parts[0].id, recorded)
    )
    if isinstance(data, ClientError):
        if isinstance(data, UnreachableError) or await in_thread(_has_other_files, folder, batch):
            raise data
        if is_gone(data):
            return NoList(warning=f"the batch's file list was {data.code}, {_NUMBERED}")
        advice = "To get the paths and attachments, fetch from the author's node into a new folder"
        return NoList(
            warning=f"this node does not have the batch's file list, {_NUMBERED}. {advice}", is_missing=True
        )
    if await in_thread(_names_batch, folder, batch, REGISTRATION_FILE):
        advice = "To get the paths and attachments, fetch into a new folder"
        return NoList(
            warning=f"{folder} was first fetched without the file list, {_NUMBERED}. {advice}",
            is_missing=True,
        )
    try:
        return await in_thread(AuthorsFolder, folder, batch, data, written)
    except FileRejected as error:
        raise CheckFailedError(f"cannot fetch the batch: {error.message}", advice=advice_of(error)) from error


def holds_tree(folder: Path, batch: RegisteredBatch) -> bool:
    """Return whether `fetch` has already written or adopted a folder for this batch, using its file list."""
    return _names_batch(folder, batch, OWN_REGISTRATION)


def _names_batch(folder: Path, batch: RegisteredBatch, name: str) -> bool:
    with suppress(FileRejected, OSError):
        named = read_registration(folder, name)
        return named is not None and named.parts == tuple(part.id for part in batch.parts)
    return False


def _is_empty(folder: Path) -> bool:
    return not folder.is_dir() or all(
        is_temporary(path.name) or is_junk_file(path.name) for path in folder.iterdir()
    )


def _has_other_files(folder: Path, batch: RegisteredBatch) -> bool:
    return not (_is_empty(folder) or _names_batch(folder, batch, REGISTRATION_FILE))


def _earlier_list(path: Path, recorded: RecordedFile) -> bytes | None:
    with suppress(OSError):
        return recorded.original(read_file(str(path), LIST_BYTES_MAX)) if path.is_file() else None
    return None


class AuthorsFolder:
    """One fetch of a batch with a valid file list. Call `claim`, `image_files` and `finish`, in this order."""

    def __init__(self, folder: Path, batch: RegisteredBatch, data: bytes, written: WrittenFiles) -> None:
        """Check the file list `data`. This call blocks. Raises FileRejected."""
        self._folder, self._batch, self._data = folder, batch, data
        self._files = FileList.of(data)
        self._paths = self._files.paths_in(batch)
        self._tree = TreeWriter(folder, batch.provenance.block_time_ms, self._files, written)
        self._warnings: list[str] = []
        self._chosen: set[str] | None = None
        """The paths that the caller selected, or None if all files are wanted."""
        self._not_requested = 0
        self._shards = dict.fromkeys((file.path for file in self._files.shards()), False)
        """For each shard, whether the folder has it with the listed hash. Nodes do not store shards."""

    def choose(self, patterns: Sequence[str]) -> None:
        """Select only the files that match `patterns`. Raise UsageError if a pattern matches no file."""
        self._chosen = set()
        for pattern in patterns:
            if not (matches := paths_matching((file.path for file in self._files), pattern)):
                tops = sorted({file.path.partition("/")[0] for file in self._files})
                raise UsageError(
                    f"--only {pattern!r} does not match any file in the batch, whose top-level folder "
                    f"contains {join_names(tops)}",
                    advice="specify a path inside the author's folder, in quotes, such as 'masks' or '*.csv'",
                )
            self._chosen.update(matches)

    def is_chosen(self, path: str) -> bool:
        """Return whether the caller has asked for a file."""
        return self._chosen is None or (shard_holding(path, self._shards) or path) in self._chosen

    def _wanted_attachments(self) -> Iterator[ListedFile]:
        """Yield the chosen attachments and those already in the folder, to be checked and counted."""
        return (
            file
            for file in self._files.attachments()
            if self.is_chosen(file.path) or self._tree.exists(file.path)
        )

    def claim(self, link: str | None, on_progress: Progress) -> None:
        """Prepare the target folder, and write the registration file and the file list into it.

        The folder must be new, be empty, come from an earlier run, or match the file list. Any other folder
        is refused.
        """
        folder, registration = self._folder, listed_registration(self._batch, link)
        registration = replace(registration, has_shards=bool(self._shards))
        create_folder(folder, registration, OWN_REGISTRATION)
        if not (holds_tree(folder, self._batch) or _is_empty(folder)):
            self._check_adoption(on_progress)
        write_registration(folder, registration, OWN_REGISTRATION)
        write_file(folder / OWN_LIST, self._data)
        self._tree.begin()

    def _check_adoption(self, on_progress: Progress) -> None:
        """Refuse to adopt an existing folder that does not match the file list.

        The folder may lack listed files, or have extra files. If it does both, it could be an unrelated
        project, and is refused.
        """
        others = set(FolderSource(self._folder).names).difference(OWN_FILES)
        total, changed, lacking = len(others), self._users_files_with_own_names(), 0
        for file in self._files:
            if not self._tree.exists(file.path):
                lacking += 1
            elif not self._tree.has(file.path, file.digest):
                changed.append(file.path)
            others.difference_update((file.path, self._tree.name_on_disk(file.path)))
            on_progress("compare", total - len(others), total)
        unlisted = f"it contains files that are not on the batch's list: {join_names(sorted(others))}"
        if changed:
            raise self._refusal(f"these files differ from those in the batch: {join_names(changed)}")
        if others and lacking:
            raise self._refusal(f"it is missing {lacking:,} of the batch's files, and {unlisted}")
        if not total:
            raise self._refusal("it is not empty and contains none of the batch's files")
        if others:
            self._warnings.append(f"{self._folder} will not verify while {unlisted}")

    def _users_files_with_own_names(self) -> list[str]:
        """Return the user's files whose names `fetch` needs for its own `facechain.*` files.

        `fetch` writes the registration file first. If that file is missing, `fetch` has written none of the
        others.
        """
        if read_registration(self._folder, OWN_REGISTRATION) is not None:
            return []
        found = [name for name in OWN_FILES if os.path.lexists(self._folder / name)]
        return [name for name in found if self._tree.read(name, len(self._data)) != self._data]

    def _refusal(self, reason: str) -> RefusedError:
        return RefusedError(
            f"{self._folder} was left unchanged because {reason}", advice="choose another folder"
        )

    def image_files(
        self, images: Sequence[BatchMember], on_count: Callable[[int], object]
    ) -> ListedImageFiles:
        """Find which of the batch's `images` are already in the folder, and return their file store.

        `on_count` is called with the number of finished images.
        """
        paths = {image.stem: path for image, path in zip(images, self._paths, strict=True)}
        self._shards = {file.path: self._tree.has(file.path, file.digest) for file in self._files.shards()}
        return ListedImageFiles(self._folder, on_count, self._tree, paths, self._shards)

    async def finish(
        self,
        nodes: FetchNodes,
        images: ListedImageFiles,
        *,
        gone: Collection[BatchMember],
        unwanted: Iterable[BatchMember],
        on_progress: Progress,
    ) -> AttachmentFiles:
        """Get the attachments, sync the tree, and write the checksums of all files that should be there."""
        total = await in_thread(self._attachment_bytes)
        attachments = AttachmentFiles(
            nodes, self._tree, lambda done: on_progress("attached bytes", done, total)
        )
        by_file = {image.record.file_hash: image for image in gone}
        await attachments.gather(self._wanted_attachments, by_file)
        for file in (file for file in attachments.gone if self._tree.exists(file.path)):
            if await nodes.confirm_gone(by_file[file.digest]):
                await in_thread(images.remove_path, file.path, file.digest)
            else:
                images.undeleted.append(file.path)
        await in_thread(images.sync)
        absent = {images.name_of(image.stem) for image in (*gone, *unwanted)}
        left_out = await in_thread(self._attachments_left_out)
        self._not_requested = len(left_out)
        await in_thread(
            self._write_checksums, absent.union(left_out, (file.path for file in attachments.gone))
        )
        await in_thread(self._remove_leftovers)
        if images.not_written:
            self._warnings.append(
                "these images were withdrawn or erased. The files were kept because they are your own; "
                f"delete them before you share the folder: {join_names(sorted(images.not_written))}"
            )
        if images.shards_with_gone:
            self._warnings.append(
                "these shards contain withdrawn or erased images, so leave the shards out when you share the "
                f"folder, or get the author's new version: {join_names(sorted(images.shards_with_gone))}"
            )
        if gone:
            self._warnings.append(
                "the file list and the attachments may still mention withdrawn or erased images"
            )
        return attachments

    def _remove_leftovers(self) -> None:
        """Remove what a stopped fetch on any host left in the listed folders. The user's own folders are not touched."""
        root = self._folder.resolve()
        for name in {"", *(file.path.rpartition("/")[0] for file in self._files.lines())}:
            if (folder := root / name).resolve() == folder:  # a link may lead out of the tree
                remove_leftovers_of_all_hosts(str(folder))

    def _attachments_left_out(self) -> list[str]:
        others = (file.path for file in self._files if not (file.is_image or self.is_chosen(file.path)))
        return [path for path in others if not self._tree.exists(path)]

    def _attachment_bytes(self) -> int:
        """Return the total size of the wanted attachments.

        Raise RefusedError if the missing attachments do not fit on the disk. Even a small batch can need that
        much space, because a file list can name the same file a million times.
        """
        total, free = sum(file.size_bytes for file in self._wanted_attachments()), free_bytes(self._folder)
        lacking = (file.size_bytes for file in self._wanted_attachments() if not self._tree.exists(file.path))
        if free is not None and total > free and (needed := sum(lacking)) > free:
            raise RefusedError(
                f"the batch's attachments need {needed:,} bytes, but the disk that holds {self._folder} has "
                f"only {free:,} bytes free",
                advice="free up some space, or choose another disk",
            )
        return total

    def _write_checksums(self, absent: Collection[str]) -> None:
        with staged(self._folder / OWN_CHECKSUMS) as path, path.open("wb") as stream:
            stream.writelines(file.checksum_line() for file in self._files if file.path not in absent)

    def added_to(self, found: FetchedBatch, attachments: AttachmentFiles) -> FetchedBatch:
        """Return the result for the images, `found`, with the results for attachments and shards added."""
        failed = {**found.failed, **attachments.failed}
        unsupported = self._tree.unsupported(path for path, reason in failed.items() if reason == IN_THE_WAY)
        lacking = [path for path, is_here in self._shards.items() if not is_here and self.is_chosen(path)]
        failed |= {path: _OTHER_SHARD for path in lacking if self._tree.exists(path)}
        # A shard with registered images is needed only for those of them that were requested.
        with_images = {shard_holding(path, self._shards) for path in self._paths if lacking}
        needed = {shard_holding(path, self._shards) for path in found.missing}
        others = [path for path in lacking if path not in failed and path not in with_images]
        if absent := [path for path in lacking if path not in failed and path in needed] + others:
            self._warnings.append(
                "nodes do not store shards. Download the following shards from wherever the author hosts the data set, put "
                f"them in {self._folder}, and run `facechain verify` on that folder: {join_names(absent)}"
            )
        return replace(
            found,
            attachments=attachments.present,
            attachments_not_requested=self._not_requested,
            missing_attachments=(*attachments.missing, *others),
            lacks_only_shards=bool(absent) and None not in needed and not attachments.missing,
            unsupported_paths=unsupported,
            failed={path: reason for path, reason in failed.items() if path not in unsupported},
            warnings=(*found.warnings, *self._warnings),
        )
