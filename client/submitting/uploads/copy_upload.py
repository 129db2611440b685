"""Uploads the files of a registered batch from any copy of them, for `submit --batch COPY --upload-only`.

The hash of every file is already fixed by the chain, so the upload needs the node's token but no key. Nothing
is signed, nothing is written to the outbox or the copy, and the batch keeps its link.
"""

import io
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ExitCode, NotFoundError, RefusedError, UsageError
from facechain.client.base.links import batch_link
from facechain.client.batch.hashed_copy import HashedCopy, open_copy
from facechain.client.submitting.lookups.batch_parts import registered_parts
from facechain.client.submitting.outbox.store import RESUME_COMMAND, Outbox
from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.steps import Step
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.dataset.attachments import in_requests
from facechain.media.dataset.file_list import FileList, ListedFile
from facechain.media.dataset.title import safe_title, title_in
from facechain.media.files.image_finder import join_names
from facechain.media.files.listed_paths import OWN_LIST
from facechain.system.errors import FileRejected

from .attachment_upload import CHECKED_BYTES, send_attachments
from .copied_batches import BatchSearch, CopiedBatch
from .file_upload import ImageUpload, Progress, files_in_states
from .upload_result import UploadResult, UploadState

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.request import SubmitRequest

SAMPLE_IMAGES: Final = 256
"""Most images of a batch that are looked up, to find one that the node can only have got with that batch."""

_UNSERVED: Final = tuple(state for state in FileState if state is not FileState.PUBLISHED)


@short_repr("exit_code", "batch", "uploaded", "held", "gone", "lacking", "refused")
@dataclass(frozen=True, slots=True, kw_only=True)
class UploadedBatch:
    """Which of a batch's files a node has, after a copy was uploaded to it."""

    batch: bytes
    link: str
    title: str | None
    uploaded: int
    """The number of missing files that the node has now received. In a dry run, the number that would be sent."""
    held: int
    """The number of files that the node already had."""
    gone: tuple[str, ...]
    """The files that were not uploaded because they are erased or withdrawn.

    This includes files whose first registration does not publish them.
    """
    lacking: tuple[str, ...]
    """The files that neither the node nor the copy has, listed by path, or by hash if an image has no path."""
    refused: str | None
    """Why the node refused some of the images, if it did."""

    @property
    def exit_code(self) -> ExitCode:
        """`OK` if the batch still publishes at least one file, and the node now has all of its published files."""
        if self.refused is not None:
            return ExitCode.REFUSED
        if self.lacking:
            return ExitCode.NOT_FOUND
        return ExitCode.OK if self.uploaded or self.held else ExitCode.WITHDRAWN

    def to_json(self) -> dict[str, Any]:
        """Return the result as `--json` prints it."""
        return asdict(self) | {"batch": self.batch.hex(), "complete": self.exit_code is ExitCode.OK}


@short_repr("exit_code", "batches", "warnings")
@dataclass(frozen=True, slots=True, kw_only=True)
class UploadedCopy:
    """The result of uploading a copy of one or more batches."""

    batches: tuple[UploadedBatch, ...]
    """The batches that the folder or archive is a copy of. There is only one, unless it contains several."""
    others: tuple[UploadedBatch, ...]
    """Other batches whose images are all in the copy, such as other versions.

    The files that they share with the copy were uploaded for them too.
    """
    warnings: tuple[str, ...]

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain submit --upload-only`. The batches in `others` do not affect it."""
        codes = [batch.exit_code for batch in self.batches if batch.exit_code is not ExitCode.WITHDRAWN]
        return max(codes, default=ExitCode.WITHDRAWN)

    def to_json(self) -> dict[str, Any]:
        """Return the result as `--json` prints it."""
        return {
            "complete": self.exit_code is ExitCode.OK,
            "batches": [batch.to_json() for batch in self.batches],
            "others": [batch.to_json() for batch in self.others],
            "warnings": list(self.warnings),
        }


def _refuse_publishing(warnings: Sequence[str]) -> None:
    raise RefusedError(
        f"nothing was uploaded, because {'; '.join(warnings)}", advice="to publish the files, pass `yes=True`"
    )


async def upload_copy(
    client: NodeApi,
    outbox: Outbox,
    path: Path,
    request: SubmitRequest,
    *,
    gate: Callable[[NodeApi, Outbox, Path, SubmitRequest, CopiedBatch], Awaitable[None]],
    dry_run: bool = False,
    on_progress: Progress = lambda *_: None,
    before_publishing: Callable[[Sequence[str]], object] = _refuse_publishing,
) -> UploadedCopy:
    """Upload those files of a folder or archive that belong to a published batch, and that the node lacks.

    1. Hash the files, and find the batches that have them.
    2. Leave out the batches that must not get them.
    3. Choose the batches that the folder is a copy of.
    4. Upload the files of those, and of the others whose images are all in the folder.

    Of the `request`, only the patterns, `upload`, `disclose` and `yes` count. Without `upload`, only file lists are uploaded.
    Without `yes`, `before_publishing` gets the warnings about batches whose files would become public for the first
    time. If it raises an error, as it does by default, nothing is uploaded. Each such batch must first pass the `gate`,
    which is `check_first_upload`.

    Raises:
        NotFoundError: no batch on the node's chain has these images.
        RefusedError: their batch does not publish its files.
        UnreachableError: the transfer failed.
    """
    await client.missing_objects([bytes(32)])  # a wrong address or token should not wait for a large folder
    with ExitStack() as stack:
        # 1. Find the batches.
        copy = await in_thread(stack.enter_context, open_copy(path, partial(on_progress, "read")))
        warnings = [f"cannot read these files: {join_names(copy.unreadable)}"] if copy.unreadable else []
        found = await BatchSearch(client, copy, outbox, request.attach, request.register).run()
        if not found:
            raise await _no_batch(client, copy)
        # 2. Leave out what must not get the files.
        allowed = [batch for batch in _published(found, path) if not _revives_files(batch, found, warnings)]
        # 3. Choose.
        own = _covering(allowed, copy)
        others = [batch for batch in allowed if batch not in own and copy.images.issuperset(batch.images)]
        if not request.upload:
            own, others = _with_lists(own), []
        else:
            others, first_uploads = await _first_uploads(
                client, copy, own, others, partial(gate, client, outbox, path, request)
            )
            warnings += first_uploads
            if first_uploads and not (request.yes or dry_run):
                before_publishing(first_uploads)
        if request.upload and await in_thread(any, map(_packed_images, own)):
            warnings.append(
                "the shards and the images in them are not uploaded, because nodes do not store shards"
            )
        # 4. Upload.
        repair = partial(
            _BatchRepair, client, copy, dry_run=dry_run, upload=request.upload, on_progress=on_progress
        )
        results = await _repair_all(repair, own, others, dry_run=dry_run)
    return UploadedCopy(
        batches=tuple(results[: len(own)]), others=tuple(results[len(own) :]), warnings=tuple(warnings)
    )


async def _repair_all(
    repair: Callable[[CopiedBatch], _BatchRepair],
    own: Sequence[CopiedBatch],
    others: Sequence[CopiedBatch],
    *,
    dry_run: bool,
) -> list[UploadedBatch]:
    results = [await repair(batch).run() for batch in (*own, *others)]
    # An earlier version, which the node has only now, may give a batch the right to a withheld attachment.
    for at, first in enumerate(results[: len(own)] if others and not dry_run else ()):
        if first.gone:
            again = await repair(own[at]).run()
            results[at] = replace(again, uploaded=again.uploaded + again.held - first.held, held=first.held)
    return results


def _with_lists(batches: Sequence[CopiedBatch]) -> list[CopiedBatch]:
    if found := [batch for batch in batches if any(file.path == OWN_LIST for file in batch.recorded)]:
        return found
    raise UsageError(
        "--no-objects uploads only the file list, and this batch has none",
        advice="leave out --no-objects only if the batch's images are meant to be public",
    )


async def _first_uploads(
    client: NodeApi,
    copy: HashedCopy,
    own: Sequence[CopiedBatch],
    others: Sequence[CopiedBatch],
    gate: Callable[[CopiedBatch], Awaitable[None]],
) -> tuple[list[CopiedBatch], list[str]]:
    """Return the `others` that were not kept back, and a warning for each batch that the upload may publish.

    Such a batch must pass the `gate`.
    """
    kept, warnings = list(others), []
    for batch in (*own, *others):
        if not await _was_kept_back(client, batch, is_own=batch in own):
            continue
        lists = await _BatchRepair(client, copy, batch, dry_run=True, upload=False).run()
        if batch in others and (batch.saved is not None or lists.held):
            kept.remove(batch)
            continue
        if count := (await _BatchRepair(client, copy, batch, dry_run=True).run()).uploaded - lists.uploaded:
            await gate(batch)
            warnings.append(
                f"batch {lists.batch.hex()} {'may have been' if batch.saved is None else 'was'} submitted "
                f"with --no-objects, and this upload makes {count:,} of its files public; to restore only "
                "the file list, add --no-objects"
            )
    return kept, warnings


async def _was_kept_back(client: NodeApi, batch: CopiedBatch, *, is_own: bool) -> bool:
    """Return whether a batch's files were never uploaded. Without the author's outbox, that is only likely."""
    if batch.saved is not None and (receipt := await in_thread(batch.saved.receipt)):
        return UploadResult.from_json(receipt["objects"]).files_state is UploadState.KEPT_BACK
    if (was_uploaded := (await client.statement(batch.parts[0])).content.get("uploaded")) is not None:
        return not was_uploaded
    missing = await client.missing_objects(batch.images)
    held = [digest for digest in batch.images if digest not in missing]
    # Images that came with another batch prove no upload.
    sample = held[:: len(held) // SAMPLE_IMAGES + 1]
    return not held or (is_own and all(image.claims > 1 for image in await client.find(sample)))


async def _no_batch(client: NodeApi, copy: HashedCopy) -> NotFoundError:
    status = await client.status()
    named = await in_thread(next, copy.registrations(), None)
    if named is not None and named.network_id != status.network_id:
        return NotFoundError(
            f"{copy.path} is from network {named.network_id.hex()}, but the node at {client.api} is on "
            f"{status.network_id.hex()}",
            advice="use --api to choose a node on the copy's network",
        )
    advice = Step(
        "if the node was restored from an older backup, run ",
        RESUME_COMMAND,
        " where the batch was submitted. For a new or an encrypted batch, leave out --upload-only",
    )
    return NotFoundError(
        f"no batch on the chain of the node at {client.api} contains any file from {copy.path}",
        advice="the node is still catching up, so try again later" if status.syncing else advice,
    )


def _published(found: Sequence[CopiedBatch], path: Path) -> list[CopiedBatch]:
    """Return the batches whose files nodes hand out. Raise RefusedError if there are none."""
    if published := [batch for batch in found if batch.publication is Publication.PUBLISHED]:
        return published
    raise RefusedError(
        f"cannot upload {path}: its batch is {found[0].publication.value}, so nodes do not accept its files",
        advice="to send a node the thumbnails of an unpublished batch, its author must repeat the original command",
    )


def _revives_files(batch: CopiedBatch, found: Sequence[CopiedBatch], warnings: list[str]) -> bool:
    """Return whether uploading `batch` could restore attachments removed from another key's earlier batch.

    If so, a warning is added to `warnings`. This guards against an attack: a file list makes its hashes
    public, so anybody could sign the same list, and wait for the author to upload the erased or withdrawn
    files.
    """
    if batch.is_named or batch.saved is not None:
        return False
    attached = {file.digest for file in (*batch.recorded, *batch.listed)}
    for earlier in found[: found.index(batch)]:
        if earlier.author == batch.author or not earlier.gone:
            continue
        if attached & earlier.hashes:
            warnings.append(
                f"no files are uploaded for batch {batch.parts[0].hex()}: it belongs to another key, and "
                f"has attachments that were erased or withdrawn from batch {earlier.parts[0].hex()}"
            )
            return True
    return False


def _covering(batches: Sequence[CopiedBatch], copy: HashedCopy) -> list[CopiedBatch]:
    """Choose the batches that together cover the files of the copy.

    The batch with the most files of the copy is chosen first, then the batch with the most of the remaining
    files, and so on. In a tie, the batch that the copy names wins, then a batch without erased or withdrawn
    files, and then the batch of which the copy lacks the fewest files.
    """
    rest, chosen = set(copy.hashes), list[CopiedBatch]()

    def fit(batch: CopiedBatch) -> tuple[int, bool, bool, int]:
        absent = batch.hashes - batch.texts.keys() - set(copy.hashes)
        return len(rest & batch.hashes), batch.is_named, not batch.gone, -len(absent)

    while candidates := [batch for batch in batches if batch not in chosen]:
        best = max(candidates, key=fit)
        if chosen and rest.isdisjoint(best.hashes):
            break
        chosen.append(best)
        rest -= best.hashes
    return chosen


def _lists_of(batch: CopiedBatch) -> list[FileList]:
    """Return a list that holds the batch's `FileList`. It is empty if there is none, or none was found."""
    found = (file for file in batch.recorded if file.path == OWN_LIST and file.digest in batch.texts)
    return [FileList.of(batch.texts[file.digest]) for file in found]


def _packed_images(batch: CopiedBatch) -> set[bytes]:
    """Return the hashes of a batch's images that are in shards."""
    with suppress(FileRejected):
        sharded = (files for files in _lists_of(batch) if any(files.shards()))
        return {file.digest for files in sharded for file in files.lines() if file.is_packed}
    return set()


class _BatchRepair:
    """Uploads and counts the files of one batch that the copy has and the node lacks."""

    def __init__(
        self,
        client: NodeApi,
        copy: HashedCopy,
        batch: CopiedBatch,
        *,
        dry_run: bool,
        upload: bool = True,
        on_progress: Progress = lambda *_: None,
    ) -> None:
        self._client, self._copy, self._batch = client, copy, batch
        self._dry_run, self._with_files, self._on_progress = dry_run, upload, on_progress
        self._uploaded = self._held = 0
        self._gone: list[str] = []
        self._lacking: list[str] = []
        self._refused: str | None = None

    async def run(self) -> UploadedBatch:
        """Upload the batch. The file list goes first, so that no reader gets the images without their paths."""
        batch, is_list_new = self._batch, False
        for file in batch.recorded:
            if not self._with_files and file.path != OWN_LIST:
                continue
            if (state := batch.gone.get(file.path)) is not None:
                what = "the file list with its attachments" if file.path == OWN_LIST else file.path
                self._gone.append(f"{what} ({'withdrawn' if state is UploadState.WITHDRAWN else 'erased'})")
            elif await self._send_attachments([file]) and file.path == OWN_LIST:
                is_list_new = True
        if self._with_files:
            await self._send_images()
        if self._with_files and OWN_LIST not in batch.gone:
            await self._send_attachments(batch.listed, can_ask=not (is_list_new and self._dry_run))
        name = await self._link_id()
        return UploadedBatch(
            batch=name,
            link=str(await batch_link(self._client, name)),
            title=safe_title(title_in(batch.details) or ""),
            uploaded=self._uploaded,
            held=self._held,
            gone=tuple(self._gone),
            lacking=tuple(self._lacking),
            refused=self._refused,
        )

    async def _link_id(self) -> bytes:
        """Return the id to use in the batch's link, which is the same as in the batch's receipt."""
        batch = self._batch
        if len(batch.parts) == 1 or version_key(batch.details):
            return batch.parts[0]
        is_oldest = await registered_parts(self._client, batch.group) == batch.parts
        return batch.group if is_oldest else batch.parts[0]

    async def _send_images(self) -> None:
        client, copy, hashes = self._client, self._copy, list(dict.fromkeys(self._batch.images))
        if packed := await in_thread(_packed_images, self._batch):
            hashes = [digest for digest in hashes if digest not in packed]
        missing = await client.missing_objects(hashes)
        lost = [digest for digest in hashes if digest in missing]
        # Anybody can register the hashes of a private batch as published. Its files must not even be sent then.
        removed = await files_in_states(client, lost, self._on_progress, _UNSERVED)
        kept_back = sum(state in {FileState.PRIVATE, FileState.UNPUBLISHED} for state in removed.values())
        if kept_back:
            self._gone.append(f"{kept_back:,} of the images (registered first as private or unpublished)")
        if len(removed) > kept_back:
            self._gone.append(f"{len(removed) - kept_back:,} of the images (erased or withdrawn)")
        self._held += len(hashes) - len(lost)
        names = {
            digest: copy.name_of(digest) for digest in lost if digest in copy.hashes and digest not in removed
        }
        if absent := [digest for digest in lost if digest not in names and digest not in removed]:
            paths = await in_thread(self._image_paths)
            self._lacking += (paths.get(digest, f"image {digest.hex()}") for digest in absent)
        if self._dry_run or not names:
            self._uploaded += len(names)
            return
        upload = ImageUpload(client, list(names), self._on_progress)
        await upload.run(copy.read_images(names), names.items())
        result = await upload.result()
        if (failure := result.failure()) is not None:
            raise failure
        self._uploaded += result.sent
        self._refused = result.skipped

    def _image_paths(self) -> dict[bytes, str]:
        return {file.digest: file.path for files in _lists_of(self._batch) for file in files if file.is_image}

    async def _send_attachments(self, files: Sequence[ListedFile], *, can_ask: bool = True) -> int:
        """Upload those of `files` that the node lacks, and return how many they are.

        A node cannot be asked about attachments while it lacks their list. They then all count as missing.
        """
        distinct = list({file.digest: file for file in files if file.size_bytes}.values())
        offsets: dict[bytes, int | None] = {} if can_ask else {file.digest: 0 for file in distinct}
        for group in in_requests(distinct if can_ask else (), lambda file: file.size_bytes, CHECKED_BYTES):
            offsets |= await self._client.missing_attachments(
                self._batch.parts[0], [file.content for file in group]
            )
        self._held += len(distinct) - len(offsets)
        wanted, withheld = list["ListedFile"](), list[str]()
        for file in (file for file in distinct if file.digest in offsets):
            if offsets[file.digest] is None and file.digest in self._copy.images:
                withheld.append(file.path)  # the node would refuse it, and it may be private
            elif file.digest in self._copy.hashes or file.digest in self._batch.texts:
                wanted.append(file)
            else:
                (withheld if offsets[file.digest] is None else self._lacking).append(file.path)
        refused = [] if self._dry_run else await self._send(wanted)
        if withheld or refused:
            self._gone.append(f"{join_names([*withheld, *refused])} (images that nodes do not serve)")
        self._uploaded += len(wanted) - len(refused)
        return len(wanted)

    async def _send(self, files: Sequence[ListedFile]) -> list[str]:
        hashes, total = {file.path: file.digest for file in files}, sum(file.size_bytes for file in files)

        def open_file(path: str) -> AbstractContextManager[IO[bytes]]:
            text = self._batch.texts.get(hashes[path])
            return self._copy.open(hashes[path]) if text is None else io.BytesIO(text)

        def report(done: int) -> None:
            self._on_progress("attached bytes", done, total)

        return await send_attachments(self._client, self._batch.parts[0], files, open_file, report)
