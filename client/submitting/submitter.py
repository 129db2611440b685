"""Submits batches of images to a node.

Each batch is first saved in the *outbox*, a queue on disk, and then signed and sent. The commands, the
producer and the Python client all call `Submitter.send`, from which the whole order can be read.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from facechain.client.base.asyncio_bridge import ResultT, in_thread
from facechain.client.base.errors import ClientError, UnreachableError, UsageError
from facechain.client.submitting.checks.fixed_details import (
    TitleFixedError,
    check_reused_terms,
    check_same_title,
    terms_are_fixed,
)
from facechain.client.submitting.checks.produced_batch_checks import check_produced_batch
from facechain.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.client.submitting.outbox.batch_lock import BatchDroppedError, batch_lock
from facechain.client.submitting.outbox.store import BatchBusyError, drop_command
from facechain.client.submitting.uploads.file_upload import max_file_bytes
from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.media.dataset.title import TITLE_STAGE_NAME
from facechain.node.repair_advice import command_in

from .delivery import BatchDelivery, Progress
from .likely_mistakes import (
    LikelyMistake,
    likely_mistakes,
    with_warnings,
)
from .planning import draft_batch, read_request
from .predecessor import UnknownPredecessorError
from .request import SubmitRequest
from .reuse import keys_back_to_author

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.image_records import Records

    from .receipts import SubmissionReceipt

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

        A resumed batch and a marking client's batch begin at step 5, so `deliver` takes the last four steps for all
        three. `BatchDelivery.run` has a line for each.
        """
        folder = await self.run_blocking(read_request, request, self.on_progress)  # 1
        mistakes = await likely_mistakes(self.client, self.outbox, folder, request)  # 2
        await self.run_blocking(self.ask, folder, mistakes)  # 3
        folder, draft = await self._draft(with_warnings(folder, mistakes), request)  # 4
        submitter = self
        if not self.lineage and (lineage := await keys_back_to_author(self.client, folder, draft)):
            submitter, draft = replace(self, lineage=lineage), replace(draft, author=lineage[-1])
        receipt = None
        while receipt is None:
            batch = await self._save(folder, draft, request)
            with suppress(BatchDroppedError):  # by a submission of the same images, which failed
                # 5 to 8
                receipt = await submitter.deliver(
                    batch, wait=request.wait, folder=folder, upload=request.upload
                )
        if request.terms:
            await check_reused_terms(self.client, batch, draft, receipt)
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
        records = await self._encrypted_records(folder) if draft.is_encrypted else folder.records
        keep = partial(self.outbox.keep, draft, records, folder.phashes, folder.file_list)
        batch = await in_thread(keep)
        if request.terms and batch.draft().terms != draft.terms:
            if batch.is_signed:
                raise terms_are_fixed(draft)
            await in_thread(batch.drop)
            batch = await in_thread(keep)
        if request.title is not None:
            check_same_title(draft, batch.draft().title)
        if request.model is not None and not _models(draft) <= _models(batch.draft()):
            raise UsageError(
                f"the images of {folder.path} were already submitted with a different model or without one",
                advice="a registration cannot be changed; leave out --model to get the existing receipt",
            )
        return batch

    async def _encrypted_records(self, folder: BatchFolder) -> Records:
        """Encrypt a batch's images, and return the records to register, with the hashes of the encrypted files.

        Raise BatchRejected if an encrypted file is too large for the node, so that nothing is signed in vain.
        """
        from facechain.client.batch.encryption import ENCRYPTED_FILE_BYTES_MAX, encrypted_records

        try:
            limit = await max_file_bytes(self.client)
        except ClientError:  # the batch still goes into the outbox
            limit = ENCRYPTED_FILE_BYTES_MAX
        return await in_thread(encrypted_records, folder, self.open_key(), limit)

    async def deliver(
        self, batch: OutboxBatch, *, wait: int, folder: BatchFolder | None = None, upload: bool | None = None
    ) -> SubmissionReceipt:
        """Sign and send `batch` from the on-disk queue, and wait for `wait` confirmations.

        `folder` is the batch's images, if they are already loaded. `upload` says whether to send the image
        files; None keeps the choice of the last submission.

        If another task or process is sending the batch, a new submission (one with `folder`) waits for its turn.
        Any other call fails at once, so that resuming can go on to the next batch.
        """
        try:
            return await self._deliver(batch, wait=wait, folder=folder, upload=upload)
        except ClientError as error:
            error.is_batch_kept = self.outbox.has_waiting(batch)
            raise

    async def _deliver(
        self, batch: OutboxBatch, *, wait: int, folder: BatchFolder | None, upload: bool | None
    ) -> SubmissionReceipt:
        warn = self.on_warning or _log.warning
        delivery = BatchDelivery(
            self.client,
            self.outbox,
            batch,
            open_key=self.open_key,
            timeout_seconds=self.timeout_seconds,
            folder=folder,
            with_objects=upload,
            on_progress=self.on_progress,
            lineage=self.lineage,
            on_warning=warn,
        )
        drop = Step("run ", drop_command(batch.path.name, self.outbox.data_dir), kind=StepKind.DISCARDS)
        turn_seconds = 0 if folder is None else self.timeout_seconds
        try:
            async with batch_lock(batch, timeout_seconds=turn_seconds, on_warning=warn):
                return await self._run(delivery, batch, wait)
        except TitleFixedError:
            _discard(batch)  # nothing of it is signed, and it can never be sent
            raise
        except UnknownPredecessorError as error:
            if folder is None:
                error.advice = Step(drop, ", and submit the batch with the right link")
            else:
                _discard(batch)
            raise
        except ModelWithdrawnError as error:
            if folder is not None and batch.statement("part-0000") is None:
                _discard(batch)  # so that the images can be submitted with another model
            elif not batch.draft().is_from_marking_client:
                resume = command_in(self.outbox.data_dir, "submit", "--resume")
                kept = Step(f"the batch from {batch.draft().source} is kept for ", resume)
                error.advice = Plan(
                    advice_of(error), Step(kept, "; to discard it or change its model, ", drop)
                )
            raise

    async def _run(self, delivery: BatchDelivery, batch: OutboxBatch, wait: int) -> SubmissionReceipt:
        try:
            await self._check_unsent(batch)
            return await delivery.run(wait=wait)
        except ClientError as error:
            receipt = delivery.receipt
            is_begun = receipt is not None and any(part.id is not None for part in receipt.parts)
            self.on_failure(error, receipt if is_begun else None)
            raise

    async def _check_unsent(self, batch: OutboxBatch) -> None:
        if batch.receipt() is not None:
            return
        try:
            await check_produced_batch(self.client, self.outbox, batch.draft(), batch.records())
        except UsageError as error:
            error.advice = Step(f"delete {batch.path}; then ", advice_of(error) or "", kind=StepKind.DISCARDS)
            raise


def _discard(batch: OutboxBatch) -> None:
    """Drop a batch that cannot be sent. If another submission has it by now, that one will fail and drop it too."""
    with suppress(BatchBusyError, FileNotFoundError):
        batch.drop()


def _models(draft: Draft) -> set[tuple[object, ...]]:
    """Return a summary of how a batch's images were made, to check that two submissions name the same model.

    The flag for partly AI-generated images is left out, because some stored batches lack it.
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
