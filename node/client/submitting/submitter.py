"""Submits batches of images to a node, and resumes submissions that were interrupted.

Each batch is first saved in the *outbox*, a queue on disk, and then signed and sent. The commands, the
producer and the Python client all call `Submitter.send`, from which the whole order can be read.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.media.dataset.title import TITLE_STAGE_NAME
from facechain.node.client.base.asyncio_bridge import ResultT, in_thread
from facechain.node.client.base.errors import ClientError, UnreachableError, UsageError
from facechain.node.client.base.node_requests import persistent_for
from facechain.node.client.submitting.checks.batch_terms import check_reused_terms, terms_are_fixed
from facechain.node.client.submitting.checks.batch_titles import TitleFixedError, check_same_title
from facechain.node.client.submitting.checks.likely_mistakes import (
    LikelyMistake,
    likely_mistakes,
    with_warnings,
)
from facechain.node.client.submitting.checks.produced_batch_checks import check_produced_batch
from facechain.node.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.node.client.submitting.outbox.lost_batches import (
    in_signed_order,
    is_final,
    is_lost,
    lost_batches,
    reopen_lost,
)
from facechain.node.client.submitting.outbox.store import RESUME_COMMAND, drop_command
from facechain.node.client.submitting.uploads.file_upload import max_file_bytes
from facechain.node.client.submitting.uploads.upload_result import UploadResult

from .delivery import BatchDelivery, Progress
from .inherited_labels import keys_back_to_author
from .key_rotation_lookup import predecessors
from .planning import draft_batch, read_request
from .predecessor import UnknownPredecessorError
from .request import SubmitRequest
from .resending import resend_in_order

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.image_records import Records
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft, Outbox, OutboxBatch

    from .batch_splitting_and_receipts import SubmissionReceipt

_log = logging.getLogger(__name__)


class RunBlocking(Protocol):
    """Calls a blocking function from a coroutine, as `in_thread` does."""

    async def __call__(self, function: Callable[..., ResultT], /, *given: Any) -> ResultT: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Submitter:
    """Registers batches of images with one node, saving each to disk first so that it survives a crash."""

    client: NodeApi
    outbox: Outbox
    open_key: Callable[[], LedgerKey]
    """Returns the signing key. It is called only when the key is needed, since it may prompt for a passphrase."""
    timeout_seconds: float
    on_progress: Progress = lambda _step, _done, _total: None
    on_failure: Callable[[ClientError, SubmissionReceipt | None], object] = lambda _error, _receipt: None
    """A callback for a failed submission, called with the error before that is raised.

    Its second argument is the receipt so far, or None if the node has accepted none of the images.
    """
    on_warning: Callable[[str], object] | None = None
    """A callback for each warning about a batch that is known before it is sent.

    Without it, the warnings that are in no receipt are logged.
    """
    lineage: tuple[bytes, ...] = ()
    """The public signing key, followed by the older keys that it has replaced through key rotation.

    The first key also signs any unfinished batches of the older ones.
    """
    ask: Callable[[BatchFolder, Sequence[LikelyMistake]], object] = lambda _folder, _mistakes: None
    """Shows the author a batch's likely mistakes. If it raises an error, nothing is saved or signed."""
    run_blocking: RunBlocking = in_thread
    """Runs the reading of the images and `ask`."""

    async def send(self, request: SubmitRequest) -> SubmissionReceipt:
        """Register the images of a request, and return the receipt.

        1. Read and hash the images.
        2. Check them for the author's likely mistakes.
        3. Ask the author.
        4. Save the draft in the outbox. From here on, an interrupted submission can be resumed.
        5. Sign each statement, save it, and send it.
        6. Upload the files.
        7. Wait for confirmations, while the upload goes on.
        8. Save the receipt.
        """
        folder = await self.run_blocking(read_request, request, self.on_progress)  # 1
        mistakes = await likely_mistakes(self.client, self.outbox, folder, request)  # 2
        await self.run_blocking(self.ask, folder, mistakes)  # 3
        folder, draft = await self._draft(with_warnings(folder, mistakes), request)  # 4
        submitter = self
        if not self.lineage and (lineage := await keys_back_to_author(self.client, folder, draft)):
            submitter, draft = replace(self, lineage=lineage), replace(draft, author=lineage[-1])
        group = await self._save(folder, draft, request)
        # 5 to 8, in `BatchDelivery.run`
        receipt = await submitter.deliver(group, wait=request.wait, folder=folder, upload=request.upload)
        if request.terms:
            await check_reused_terms(self.client, group, draft, receipt)
        return receipt

    async def submit(self, folder: BatchFolder, **choices: Any) -> SubmissionReceipt:
        """Register images that were already read. `choices` are fields of `SubmitRequest`."""
        return await self.send(SubmitRequest(images=folder, **choices))

    async def keep(self, folder: BatchFolder, request: SubmitRequest) -> OutboxBatch:
        """Only save a batch in the outbox, where it waits unsigned for `deliver`."""
        return await self._save(*await self._draft(folder, request), request)

    async def _draft(self, folder: BatchFolder, request: SubmitRequest) -> tuple[BatchFolder, Draft]:
        if folder.stand_in_files:
            from .replacement_face_provenance import with_stand_in_source

            folder = await with_stand_in_source(self.client, folder)
        folder, draft = draft_batch(folder, request)
        if self.on_warning is not None:
            for warning in folder.warnings:
                self.on_warning(warning)
        with suppress(UnreachableError):  # the batch is checked again when it is delivered
            await check_produced_batch(self.client, self.outbox, draft, folder.records)
        return folder, draft

    async def _save(self, folder: BatchFolder, draft: Draft, request: SubmitRequest) -> OutboxBatch:
        """Save a draft, or find its earlier entry. Refuse what the request would change about a signed one."""
        records = await self._encrypted_records(folder) if draft.sealed else folder.records
        keep = partial(self.outbox.keep, draft, records, folder.looks, folder.file_list)
        group = await in_thread(keep)
        if request.terms and group.draft().terms != draft.terms:
            if group.is_signed:
                raise terms_are_fixed(draft)
            await in_thread(group.drop)
            group = await in_thread(keep)
        if request.title is not None:
            check_same_title(draft, group.draft().title)
        if request.model is not None and not _models(draft) <= _models(group.draft()):
            raise UsageError(
                f"the images of {folder.path} were already submitted with another model or with none",
                advice="a registration cannot be changed; leave out --model to get its receipt",
            )
        return group

    async def _encrypted_records(self, folder: BatchFolder) -> Records:
        """Encrypt a batch's images, and return the records to register, with the hashes of the encrypted files.

        Raise BatchRejected if an encrypted file is too large for the node, so that nothing is signed in vain.
        """
        from facechain.node.client.batch.encryption import ENCRYPTED_FILE_BYTES_MAX, encrypted_records

        try:
            limit = await max_file_bytes(self.client)
        except ClientError:  # the batch still goes into the outbox
            limit = ENCRYPTED_FILE_BYTES_MAX
        return await in_thread(encrypted_records, folder, self.open_key(), limit)

    async def deliver(
        self, group: OutboxBatch, *, wait: int, folder: BatchFolder | None = None, upload: bool | None = None
    ) -> SubmissionReceipt:
        """Sign and send the batch `group` from the on-disk queue, and wait for `wait` confirmations.

        `folder` is the batch's images, if they are already loaded. `upload` says whether to send the image
        files; None keeps the choice of the last submission.
        """
        delivery = BatchDelivery(
            self.client,
            self.outbox,
            group,
            open_key=self.open_key,
            timeout_seconds=self.timeout_seconds,
            folder=folder,
            with_objects=upload,
            on_progress=self.on_progress,
            lineage=self.lineage,
            on_warning=self.on_warning or _log.warning,
        )
        drop = Step("run ", drop_command(group.path.name), kind=StepKind.DISCARDS)
        try:
            with group.locked():
                return await self._run(delivery, group, wait)
        except TitleFixedError:
            group.drop()  # nothing of it is signed, and it can never be sent
            raise
        except UnknownPredecessorError as error:
            if folder is None:
                error.advice = Step(drop, ", and submit the batch with the right link")
            else:
                group.drop()
            raise
        except ModelWithdrawnError as error:
            if folder is not None and group.statement("part-0000") is None:
                group.drop()  # so that the images can be submitted with another model
            elif not group.draft().is_from_marking_client:
                kept = Step(f"the batch from {group.draft().source} is kept for ", RESUME_COMMAND)
                error.advice = Plan(
                    error.advice, Step(kept, "; to give it up or to change its model, ", drop)
                )
            raise

    async def _run(self, delivery: BatchDelivery, group: OutboxBatch, wait: int) -> SubmissionReceipt:
        try:
            await self._check_unsent(group)
            return await delivery.run(wait=wait)
        except ClientError as error:
            receipt = delivery.receipt
            is_begun = receipt is not None and any(part.id is not None for part in receipt.parts)
            self.on_failure(error, receipt if is_begun else None)
            raise

    async def _check_unsent(self, group: OutboxBatch) -> None:
        if group.receipt() is not None:
            return
        try:
            await check_produced_batch(self.client, self.outbox, group.draft(), group.records())
        except UsageError as error:
            error.advice = Step(f"delete {group.path}; then ", error.advice or "", kind=StepKind.DISCARDS)
            raise


@dataclass(frozen=True, slots=True, kw_only=True)
class ResumedBatch:
    """The result of resuming one batch's interrupted submission: either a receipt or an error."""

    path: str
    """The path from which the batch was first submitted."""
    receipt: SubmissionReceipt | None = None
    error: ClientError | None = None
    source: str = ""
    """Where the batch's images came from, for messages: their path, or "a program's list"."""
    blocked_key: bytes | None = None
    """The key whose lost statements could not be sent again because of `error`.

    If that key signs anything new now, the links of its lost batches change.
    """


async def resume_batches(
    submitter: Submitter,
    *,
    wait: int,
    author: bytes | None = None,
    signer: bytes | None = None,
    key_of: Callable[[Draft], LedgerKey] | None = None,
) -> AsyncIterator[ResumedBatch]:
    """Finish each batch in the outbox that is incomplete or that the node has lost, and yield its result.

    A failure does not stop the other batches, except those that would take the sequence numbers of lost
    statements.

    `key_of` opens the signing key of a batch, in place of the submitter's `open_key`. If all batches get the same
    key, pass its public key as `signer`. That key then also signs the batches of earlier keys that were rotated to
    it. `author` has the same effect as `signer`, and also skips the batches of all other keys.
    """
    client, outbox = persistent_for(submitter.client, submitter.timeout_seconds), submitter.outbox
    warn = submitter.on_warning or _log.warning
    with suppress(ClientError):  # the checks below report a node that does not answer
        await reopen_lost(client, outbox)
    signer, due = signer or author, {group.path for group, _ in unfinished(outbox, wait)}
    batches = [
        (group, group.draft()) for group in outbox.groups() if group.path in due or not is_final(group)
    ]
    lineage: tuple[bytes, ...] = () if signer is None else (signer,)
    if signer is not None and any(draft.author != signer for _, draft in batches):
        with suppress(UnreachableError):  # each batch reports that error itself
            lineage = (signer, *await predecessors(client, signer))
    batches = [(group, draft) for group, draft in batches if author is None or draft.author in lineage]
    finished = [group for group, _ in batches if group.path not in due]
    lost = await lost_batches(client, finished, warn)
    due.update(group.path for group in lost)
    sending = partial(replace, submitter, client=client, lineage=lineage)
    queue = [
        (group, draft, sending(open_key=submitter.open_key if key_of is None else partial(key_of, draft)))
        for group, draft in in_signed_order([(group, draft) for group, draft in batches if group.path in due])
    ]
    failures = await _keep_links(client, queue, warn)
    for failure in {error for _, error in failures.values()}:
        submitter.on_failure(failure, None)
    for group, draft, sender in queue:
        if group.path in failures and not await _needs_no_statement(client, group):
            key, failure = failures[group.path]
            yield ResumedBatch(path=draft.path, source=draft.source, error=failure, blocked_key=key)
            continue
        try:
            receipt = await sender.deliver(group, wait=max(wait, draft.wait))
            yield ResumedBatch(path=draft.path, source=draft.source, receipt=receipt)
        except ClientError as error:
            yield ResumedBatch(path=draft.path, source=draft.source, error=error)


async def _needs_no_statement(client: NodeApi, group: OutboxBatch) -> bool:
    """Return whether the node already has a batch, so that no statement needs to be sent for it.

    The batch's uploads and erasures can then proceed, even if other batches could not be sent again.
    """
    with suppress(ClientError):
        return group.batch_id() is not None and not await is_lost(client, group)
    return False


async def _keep_links(
    client: NodeApi, queue: Sequence[tuple[OutboxBatch, Draft, Submitter]], warn: Callable[[str], object]
) -> dict[Path, tuple[bytes, ClientError]]:
    """Send each key's lost statements again in their original order.

    If that fails for a key, the result maps the path of each of its batches to the key and the error.
    """
    if not any(group.given_link() for group, _, _ in queue):
        return {}
    try:
        status = await client.status()
    except ClientError as error:
        return {group.path: (draft.author, error) for group, draft, _ in queue}
    by_key: dict[bytes, list[tuple[OutboxBatch, Submitter]]] = {}
    for group, draft, submitter in queue:
        if draft.network == status.network_id and not status.syncing:
            by_key.setdefault(draft.keys_in(submitter.lineage)[0], []).append((group, submitter))
    failures: dict[Path, tuple[bytes, ClientError]] = {}
    for key, batches in by_key.items():
        try:
            await resend_in_order(client, key, batches, warn)
        except ClientError as error:
            failures |= {group.path: (key, error) for group, _ in batches}
    return failures


def unfinished(outbox: Outbox, wait: int) -> Iterator[tuple[OutboxBatch, int]]:
    """Yield each saved batch whose submission is incomplete, with the number of confirmations that it needs.

    A submission is incomplete if statements, confirmations or uploads are missing. The number is the larger
    of `wait` and what the original submission asked for.
    """
    for group in outbox.groups():
        draft, receipt = group.draft(), group.receipt()
        wanted = max(wait, draft.wait)
        if (
            group.is_being_resent
            or not (receipt and receipt["complete"] and receipt["confirmations"] >= max(wanted, 1))
            or (UploadResult.from_json(receipt["objects"]).needs_retry and draft.folder)
        ):
            yield group, wanted


def _models(draft: Draft) -> set[tuple[object, ...]]:
    """Return a summary of how a batch's images were made, to check that two submissions name the same model.

    The flag for partly AI-generated images is left out, because earlier releases did not record it.
    """
    return {
        (
            stage.name,
            stage.artifact,
            frozenset(item for item in stage.details if item[0] != TERMS) - {COMPOSITE_DETAIL},
        )
        for stage in draft.stages
        if stage.name != TITLE_STAGE_NAME
    }
