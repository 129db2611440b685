"""Delivers a batch from the outbox to a node: its statements, its files, the wait for blocks, and the receipt.

These are the steps 5 to 8 of `Submitter.send`. A resumed batch and a marking client's batch begin here. Every step
can be repeated, so an interrupted delivery is continued by running it again.

The registration is also noted in the folder that `facechain produce` wrote, so that a recipient can check it.
"""

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.base.final_blocks import FinalBlocksLost
from facechain.client.base.links import batch_link
from facechain.client.base.node_requests import NodeRefused
from facechain.client.submitting.checks.daily_quota import quota_warnings
from facechain.client.submitting.checks.fixed_details import (
    TitleFixedError,
    author_name,
    check_registered_title,
)
from facechain.client.submitting.checks.reuse import more_public_batch, reusable
from facechain.client.submitting.lookups.batch_parts import registered_parts
from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE, advice_without_role
from facechain.client.submitting.lookups.publication import already_public, already_public_warnings
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.store import RESUME_COMMAND, Outbox, OutboxBatch
from facechain.client.submitting.receipts import SubmissionReceipt
from facechain.client.submitting.removals.shared_images import removed_images
from facechain.client.submitting.request import Progress
from facechain.client.submitting.upkeep.lost_batches import BatchWithdrawn
from facechain.client.submitting.versions.predecessor import UnknownPredecessorError, with_predecessor
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.consensus.statement import group_id
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.card import add_registration, set_title
from facechain.media.dataset.folder_listing import counted_images
from facechain.media.dataset.layout import BATCH_FILE, MANIFEST_FILE, RECORDS_FILE, REGISTRATION_FILE
from facechain.media.dataset.registration_file import (
    FORMAT,
    FolderRegistration,
    read_registration,
    write_registration,
)
from facechain.system.errors import FileRejected

from .batch_upload import BatchUpload
from .prepared_batch import PreparedBatch, prepare_batch
from .statement_sender import StatementSender

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.gate.checks import Clearance
    from facechain.consensus.base.signing import LedgerKey

POLL_SECONDS: Final = 0.25

OLDER_GROUP: Final = (
    "the batch's id resolves to an earlier registration of the same images, so use the link to fetch or "
    "audit this registration"
)

KEPT_NOTE: Final = "the batch is kept in the outbox"
RESUME_ADVICE: Final = Step("to send it, run ", RESUME_COMMAND, kind=StepKind.RESUMES)

pause = asyncio.sleep
"""The sleep function used between polls, which tests replace."""


class BatchDelivery:
    """Sends one batch of images to a node and tracks its progress. The batch is already saved on disk (the outbox)."""

    def __init__(
        self,
        client: NodeApi,
        outbox: Outbox,
        batch: OutboxBatch,
        *,
        open_key: Callable[[], LedgerKey],
        timeout_seconds: float,
        folder: BatchFolder | None = None,
        with_objects: bool | None = None,
        on_progress: Progress = lambda *_: None,
        lineage: Sequence[bytes] = (),
        on_warning: Callable[[str], object] = lambda _: None,
    ) -> None:
        """Prepare to send `batch`, which is stored in the outbox.

        `folder` is the batch's images if they are already loaded; otherwise they are read from disk again for
        the upload. `with_objects` says whether to upload the image files; None keeps the choice of the
        last submission. `lineage` is a public key followed by the keys that were rotated to it. If the
        batch's author is among them, the first of them signs, and statements by any of them are reused.
        """
        self._client = client.persistent_for(timeout_seconds)
        self._outbox = outbox
        self._saved = batch
        self._open_key = open_key
        self._timeout_seconds = timeout_seconds
        self._folder = folder
        self._upload = with_objects
        self._on_progress = on_progress
        self._lineage = lineage
        self._on_warning = on_warning
        self.receipt: SubmissionReceipt | None = None
        """The status of each of the batch's statements so far; None until they are being sent."""

    async def run(self, clearance: Clearance, *, wait: int) -> SubmissionReceipt:
        """Send the batch's statements and image files to the node, and return the receipt.

        Return only once every statement that registers images has `wait` confirmations.

        Raises:
            ClientError: the node is unreachable or refuses, or the timeout expired. The attribute `receipt`
                then says which statements are missing.
        """
        clearance.check(await in_thread(self._saved.draft))
        await self._client.check_version()
        batch, warnings = await self._check(
            await prepare_batch(self._client, self._outbox, self._saved, self._lineage)
        )
        sender = StatementSender(self._client, batch, self._open_key, self._timeout_seconds, pause)
        sender.progress.warnings += warnings
        upload = BatchUpload(
            client=self._client,
            batch=batch,
            progress=sender.progress,
            folder=self._folder,
            upload=self._upload,
            author=sender.signing_key,
            on_progress=self._on_progress,
        )
        self.receipt, is_finished = _receipt_of(upload), False
        try:
            await self._send_statements(sender)  # 5. sign, save and send each statement
            await self._upload_and_wait(sender, upload, wait)  # 6. upload, and 7. wait
            is_finished = True
        finally:
            self.receipt = await in_thread(_save_receipt, upload, is_finished=is_finished)  # 8. receipt
        return self.receipt

    async def _check(self, batch: PreparedBatch) -> tuple[PreparedBatch, list[str]]:
        """Make the checks that need the node. Return the batch with its version number, and the receipt's warnings."""
        client, keys, parts = self._client, batch.keys, batch.parts
        warnings = await self._privacy_warnings(batch)
        try:
            draft, about_predecessor = await with_predecessor(client, self._outbox, batch.draft, keys[0])
        except UnknownPredecessorError:
            if not self._saved.is_signed:
                raise
            draft, about_predecessor = batch.draft, ()
        if draft != batch.draft and not self._saved.is_signed:
            await in_thread(self._saved.keep_draft, draft)
            batch = replace(batch, draft=draft)
        draft = batch.draft
        if draft.title is not None and not (batch.was_signed or batch.was_complete):
            for part in parts:  # a title must not be published if a registration without it would be reused
                for other in (await reusable(client, keys, draft, parts, part))[:1]:
                    await check_registered_title(client, draft, other)
        if not (batch.was_complete or draft.is_from_marking_client):  # its images just wait for the next day
            for warning in await quota_warnings(client, keys, draft, parts, batch.genesis.params):
                self._on_warning(warning)
        return batch, [*warnings, *about_predecessor]

    async def _privacy_warnings(self, batch: PreparedBatch) -> list[str]:
        """Warn if more is public than the author chose. Name the files if they are loaded, and otherwise the batch."""
        client, chosen = self._client, batch.draft.publication
        if chosen is Publication.PUBLISHED:
            return []
        warnings = []
        if (folder := self._folder) is not None:
            warnings = await already_public_warnings(
                client, folder, await already_public(client, folder, chosen)
            )
        return warnings or await more_public_batch(client, batch.keys, batch.draft, batch.parts)

    async def _send_statements(self, sender: StatementSender) -> None:
        """Send what the node lacks, and then ask for the batch's link and its author's name, which may fail."""
        client, batch, progress = self._client, sender.batch, sender.progress
        progress.link = None
        try:
            await sender.send_all(self._on_progress)
        except NodeRefused as error:
            if error.code == NO_ROLE:
                error.message = f"{NO_ROLE}: the key does not have the producer or submitter role"
                error.advice = await advice_without_role(client, batch.keys[0])
            raise
        for index, removed in progress.removed.items():
            progress.warnings += removed.warnings(batch.parts[index].payload.records, self._folder)
        name = None if self.receipt is None else self.receipt.batch
        if name is None or batch.draft.is_from_marking_client:  # nobody reads its receipts
            return
        with suppress(ClientError):
            own = tuple(item.id for item in progress.parts if item.id)
            oldest = () if name in own else await registered_parts(client, name)
            if oldest and oldest != own:
                progress.warnings.append(OLDER_GROUP)
                name = own[0]
            progress.link = await batch_link(client, name)
        if batch.draft.title is not None:
            progress.author_name = await author_name(client, progress.author)

    async def _upload_and_wait(self, sender: StatementSender, upload: BatchUpload, wait: int) -> None:
        """Upload the batch's files while waiting for confirmations.

        If the wait fails with a ClientError, the upload is still finished before the error is raised. If the upload
        gives up on the connection, the submission has failed, and the wait ends too.
        """
        waiting = asyncio.create_task(self._wait(sender, wait))
        try:
            await upload.run()
            if waiting.done() or not upload.result.is_line_down:
                await waiting
        finally:
            waiting.cancel()
            await asyncio.gather(waiting, return_exceptions=True)
        if wait and not upload.result.is_line_down:  # a withdrawal may have been mined meanwhile
            for index, item in enumerate(sender.progress.parts):
                sender.progress.removed[index] = await removed_images(self._client, item.id or b"")

    async def _wait(self, sender: StatementSender, wait: int) -> None:
        """Poll until the batch's images have `wait` confirmations. Resend any statement that the node loses."""
        while (done := min(item.confirmations for item in sender.progress.parts)) < wait:
            self._on_progress("wait", done, wait)
            if not await sender.pause_in_time(POLL_SECONDS):
                raise CheckFailedError(
                    f"the batch has only {done} of {wait} confirmations after {self._timeout_seconds:g} s",
                    advice=Step(
                        "the node still has the batch; run the same command again to keep waiting",
                        kind=StepKind.REPEATS,
                    ),
                )
            if not await sender.is_all_held():
                await self._send_statements(sender)
        if wait:
            self._on_progress("wait", wait, wait)


def _save_receipt(upload: BatchUpload, *, is_finished: bool) -> SubmissionReceipt:
    """Save the receipt in the outbox, name the registration in the batch's folder, and return the receipt."""
    batch, receipt = upload.batch, _receipt_of(upload)
    if is_finished:
        receipt = replace(receipt, warnings=(*receipt.warnings, *_new_link_warnings(batch, receipt)))
    former = {"former_link": batch.given_link} if batch.given_link and not is_finished else {}
    batch.saved.keep_receipt(receipt.to_json() | former)
    BatchIndex(batch.outbox).refresh(batch.saved)
    folder = batch.draft.folder if upload.folder is None else upload.folder.path
    warnings = [] if folder is None else _note_registration(folder, batch.saved, receipt, batch.genesis.name)
    return replace(receipt, warnings=(*receipt.warnings, *warnings))


def _new_link_warnings(batch: PreparedBatch, receipt: SubmissionReceipt) -> list[str]:
    old = batch.given_link
    if old is None or receipt.batch is None or batch.draft.is_from_marking_client:
        return []
    if any(name and name.hex() in old for name in (receipt.batch, receipt.parts[0].id)):
        return []
    warning = (
        f"the batch from {batch.draft.source} had to be signed again, so its link has changed: {old} no "
        f"longer works, and the new link is {receipt.link or receipt.batch.hex()}"
    )
    return [warning]


def _receipt_of(upload: BatchUpload) -> SubmissionReceipt:
    """Return the receipt so far. Its statements' progress is shared with the delivery, and so stays current."""
    draft, progress, folder = upload.batch.draft, upload.progress, upload.folder
    return SubmissionReceipt(
        network=upload.batch.genesis.network_id,
        author=progress.author,
        group=group_id(part.records_root for part in upload.batch.parts),
        images=sum(item.images for item in progress.parts),
        stages=progress.stages,
        parts=progress.parts,
        objects=upload.result.to_json(),
        left_out=() if folder is None else folder.omitted,
        warnings=(*(() if folder is None else folder.warnings), *dict.fromkeys(progress.warnings)),
        title=draft.title,
        author_name=progress.author_name,
        publication="encrypted"
        if draft.is_encrypted
        else (progress.reused_publication or draft.publication).value,
        can_regenerate=draft.can_regenerate,
        link=None if progress.link is None else str(progress.link),
        link_with_mirrors=None if progress.link is None else progress.link.with_mirrors,
        terms=draft.terms,
        model_file=None if (model := draft.published_model) is None else model.name,
        folder=None if upload.listed is None else upload.listed.summary,
        registered=() if folder is None else counted_images(folder.image_groups),
        likely_mistakes=() if folder is None else folder.likely_mistakes,
        has_earlier_model=draft.has_earlier_model,
        replaces=draft.replaces,
        is_version=bool(draft.version_key),
        withdrawn=sum(len(item.withdrawn) for item in progress.removed.values()),
        erased=sum(len(item.erased) for item in progress.removed.values()),
    )


def add_resume_advice(error: ClientError) -> ClientError:
    """Note on an error that the batch is still saved on disk. If no other step must come first, advise resuming."""
    if not isinstance(error, BatchWithdrawn | TitleFixedError | UnknownPredecessorError):
        error.is_batch_kept = True
        error.add_note(KEPT_NOTE)
        error.advice = error.advice or RESUME_ADVICE
    if isinstance(error, FinalBlocksLost):  # only resuming sends the lost batches before this one
        error.advice = Plan(
            *(step for step in error.steps if not step.kind & (StepKind.REPEATS | StepKind.RESUMES))
        )
    return error


def _note_registration(
    folder: Path, saved: OutboxBatch, receipt: SubmissionReceipt, network_name: str
) -> list[str]:
    """Write `registration.json` and complete the card, once a node has all parts. Return a warning if that fails.

    Archives and plain folders are left alone, and so is a folder that now holds another batch. A
    `registration.json` of the user's own is kept, with a warning.
    """
    parts, draft = tuple(part.id for part in receipt.parts if part.id is not None), saved.draft()
    try:
        if receipt.batch is None or not _holds(folder, saved):
            return []
        registration = FolderRegistration(
            network_id=receipt.network,
            network_name=network_name,
            author=receipt.author,
            batch=receipt.batch,
            parts=parts,
        )
        warnings = _write_unless_foreign(folder, registration)
        is_published = draft.publication is Publication.PUBLISHED
        add_registration(folder, registration, is_published=is_published, is_generated=draft.micro_batch > 0)
        key = f"key {receipt.author.hex()}"
        set_title(folder, receipt.title, f"{receipt.author_name} ({key})" if receipt.author_name else key)
    except (OSError, FileRejected) as error:
        return [f"cannot write the batch's id to {folder}: {error}"]
    return warnings


def _write_unless_foreign(folder: Path, registration: FolderRegistration) -> list[str]:
    path = folder / REGISTRATION_FILE
    try:
        found = read_registration(folder)
        is_foreign = found is None and os.path.lexists(path) and path.lstat().st_size > 0
    except FileRejected:
        found, is_foreign = None, not _is_damaged_registration(path)
    if is_foreign:
        warning = (
            f"{path} was left as it is because this version of facechain does not recognise it. To record "
            "the batch's id there for recipients, rename the file and submit the folder again"
        )
        return [warning]
    if found != registration:
        write_registration(folder, registration)
    return []


def _is_damaged_registration(path: Path) -> bool:
    """Tell a damaged file of facechain's from one that only mentions its format, or has a later one."""
    data = path.read_bytes()
    with suppress(ValueError, RecursionError):
        return isinstance(content := parse_json(data), dict) and content.get("format") == FORMAT
    return f'"format":"{FORMAT}"'.encode() in data


def _holds(folder: Path, saved: OutboxBatch) -> bool:
    if not all((folder / name).is_file() for name in (BATCH_FILE, MANIFEST_FILE, RECORDS_FILE)):
        return False
    draft = saved.draft()
    if draft.is_encrypted:  # its records have the hashes of the encrypted files
        return sha256((folder / MANIFEST_FILE).read_bytes()) == draft.manifest_hash
    return (folder / RECORDS_FILE).read_bytes() == saved.records().packed
