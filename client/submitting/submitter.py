"""Submits batches of images to a node.

Each batch is first saved in the *outbox*, a queue on disk, and then signed and sent. The commands, the
producer and the Python client all call `Submitter.send`, from which the whole order can be read.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, UsageError
from facechain.client.submitting.checks.fixed_details import (
    TitleFixedError,
    check_registered_terms,
    check_saved_details,
    states_other_model,
)
from facechain.client.submitting.checks.likely_mistakes import refuse_unconfirmed
from facechain.client.submitting.checks.produced_batch_checks import check_produced_batch
from facechain.client.submitting.checks.public_names import with_public_names
from facechain.client.submitting.checks.reuse import keys_back_to_author
from facechain.client.submitting.checks.submission import LikelyMistake
from facechain.client.submitting.checks.uploadable_files import (
    check_saved_files,
    check_sizes,
    needs_programs_bytes,
)
from facechain.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.client.submitting.delivering.delivery import BatchDelivery
from facechain.client.submitting.gate.candidate import Candidate
from facechain.client.submitting.gate.checks import Clearance, pass_gate
from facechain.client.submitting.gate.refusal import DisclosureRefusedError
from facechain.client.submitting.gate.withheld import replace_more_public_drafts
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.batch_lock import BatchDroppedError, batch_lock
from facechain.client.submitting.outbox.store import BatchBusyError, Draft, Outbox, OutboxBatch, drop_command
from facechain.client.submitting.preparing.planning import draft_of, read_request, with_choices
from facechain.client.submitting.preparing.prepare import prepare
from facechain.client.submitting.uploads.file_upload import max_file_bytes
from facechain.client.submitting.versions.predecessor import UnknownPredecessorError
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.node.repair_advice import command_in
from facechain.system.files.atomic_write import write_file

from .request import Progress, SubmitRequest

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.image_records import Records

    from .receipts import SubmissionReceipt

_log = logging.getLogger(__name__)


class RunBlocking(Protocol):
    """Calls a blocking function from a coroutine, as `in_thread` does."""

    async def __call__[ResultT](self, function: Callable[..., ResultT], /, *given: Any) -> ResultT: ...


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
    ask: Callable[[BatchFolder, Sequence[LikelyMistake]], object] | None = None
    """Shows the author a batch's likely mistakes. If it raises an error, nothing is saved or signed.

    Without it, a batch whose mistakes need a yes is refused, unless the request has given that.
    """
    disclose: frozenset[str] = frozenset()
    """The kinds that `deliver` adds to those that were saved with a batch."""
    run_blocking: RunBlocking = in_thread
    """Runs the reading of the images and `ask`."""
    must_upload: bool = False
    """Whether a failed upload raises its error. Otherwise the caller must look for that in the receipt."""

    async def send(self, request: SubmitRequest) -> SubmissionReceipt:
        """Register the images of a request, and return the receipt.

        1. Read and hash the images, and find the version that they replace.
        2. Apply every check. A dry run consists of these two steps, which are `prepare`.
        3. Ask the author about likely mistakes.
        4. Save the draft in the outbox. From here on, an interrupted submission can be resumed.
        5. Sign each statement, save it, and send it.
        6. Upload the files.
        7. Wait for confirmations, while the upload goes on.
        8. Save the receipt.

        A resumed batch and a marking client's batch begin at step 5, so `deliver` takes the last four steps for all
        three. It passes the gate first, unless that is done. `BatchDelivery.run` has a line for each step.
        """
        prepared = await prepare(  # 1 and 2
            self.client,
            self.outbox,
            request,
            lambda given: self.run_blocking(read_request, given, self.on_progress),
            self.on_warning or (lambda _: None),
        )
        if self.ask is not None:  # 3
            await self.run_blocking(self.ask, prepared.as_read, prepared.mistakes)
        elif not request.yes:
            refuse_unconfirmed(prepared.mistakes)
        folder = replace(prepared.folder, likely_mistakes=tuple(item.warning for item in prepared.mistakes))
        for path, data in prepared.labels.files.items():
            await in_thread(write_file, path, data)
        submitter, draft = self, prepared.draft
        if not self.lineage and (lineage := await keys_back_to_author(self.client, folder, draft)):
            submitter, draft = replace(self, lineage=lineage), replace(draft, author=lineage[-1])
        receipt = None
        while receipt is None:
            batch = await self._save(folder, draft, request)  # 4
            with suppress(BatchDroppedError):  # by a submission of the same images, which failed
                receipt = await submitter.deliver(  # 5 to 8
                    batch,
                    wait=request.wait,
                    folder=folder,
                    upload=request.upload,
                    clearance=prepared.clearance,
                )
        if request.terms and not any(batch.path.glob("part-*.statement")) and (part := receipt.parts[0].id):
            try:  # the batch only repeats a registration, which step 2 may have been unable to see
                await check_registered_terms(self.client, draft, part)
            except UsageError:
                await in_thread(batch.drop)
                raise
        return receipt

    async def keep(self, folder: BatchFolder, request: SubmitRequest) -> OutboxBatch:
        """Only save a batch in the outbox, where it waits unsigned for `deliver` and its checks."""
        folder = await in_thread(with_choices, self.outbox, folder, request)
        return await self._save(folder, draft_of(folder, request), request)

    async def _save(self, folder: BatchFolder, draft: Draft, request: SubmitRequest) -> OutboxBatch:
        """Save a draft, or find its earlier entry. An unsigned one with other terms or another model is replaced."""
        records = await self._encrypted_records(folder) if draft.is_encrypted else folder.records
        save = partial(self.outbox.keep, draft, records, folder.phashes, folder.file_list)
        keep = partial(BatchIndex(self.outbox).keep, save)
        batch = await in_thread(keep)
        await in_thread(replace_more_public_drafts, self.outbox, draft, records)
        with suppress(CheckFailedError, OSError):  # another submission may have dropped it
            await in_thread(_keep_choices, batch, draft)
        if request.terms or request.title is not None or request.model is not None:
            earlier = await in_thread(batch.draft)
            differs = (request.terms and earlier.terms != draft.terms) or states_other_model(
                request, draft, earlier
            )
            if differs and not batch.is_signed:
                await in_thread(batch.drop)
                batch = await in_thread(keep)
            await in_thread(
                check_saved_details, batch, draft, request
            )  # it may have been signed since step 2
        if paths := folder.paths:
            with suppress(FileNotFoundError):  # another submission has dropped it
                await in_thread(batch.keep_paths, paths)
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
        self,
        batch: OutboxBatch,
        *,
        wait: int,
        folder: BatchFolder | None = None,
        upload: bool | None = None,
        clearance: Clearance | None = None,
    ) -> SubmissionReceipt:
        """Sign and send `batch` from the on-disk queue, and wait for `wait` confirmations.

        `folder` is the batch's images, if they are already loaded. `upload` says whether to send the image
        files; None keeps the choice of the last submission. Without a `clearance`, the gate is asked here.

        If another task or process is sending the batch, a new submission (one with `folder`) waits for its turn.
        Any other call fails at once, so that resuming can go on to the next batch.
        """
        try:
            return await self._deliver(batch, wait=wait, folder=folder, upload=upload, clearance=clearance)
        except ClientError as error:
            needs_bytes = await in_thread(needs_programs_bytes, batch)
            if needs_bytes and folder is not None:
                await in_thread(_discard_if_unsigned, batch)
            error.is_batch_kept = self.outbox.has_waiting(batch) and not needs_bytes
            raise

    async def _deliver(
        self,
        batch: OutboxBatch,
        *,
        wait: int,
        folder: BatchFolder | None,
        upload: bool | None,
        clearance: Clearance | None,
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
                check = partial(self._check_saved, batch, folder, upload=upload)
                return await self._run(delivery, batch, wait, clearance or check)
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

    async def _run(
        self,
        delivery: BatchDelivery,
        batch: OutboxBatch,
        wait: int,
        gate: Clearance | Callable[[], Awaitable[Clearance]],
    ) -> SubmissionReceipt:
        try:
            await self._check_unsent(batch)
            delivered = await delivery.run(gate if isinstance(gate, Clearance) else await gate(), wait=wait)
        except ClientError as error:
            receipt = delivery.receipt
            is_begun = receipt is not None and any(part.id is not None for part in receipt.parts)
            self.on_failure(error, receipt if is_begun else None)
            raise
        if self.must_upload and (failure := delivered.upload.failure()) is not None:
            raise failure
        return delivered

    async def _check_saved(
        self, batch: OutboxBatch, folder: BatchFolder | None, *, upload: bool | None
    ) -> Clearance:
        """Take step 2 of `send` for a batch that was saved without it."""
        clearance = await self._pass_gate(batch, folder, upload=upload)
        if batch.is_signed or upload is False:
            return clearance
        if folder is None:
            await check_saved_files(self.client, self.outbox, batch)
        else:
            await check_sizes(self.client, await in_thread(batch.draft), folder.large_files)
        return clearance

    async def _pass_gate(
        self, batch: OutboxBatch, folder: BatchFolder | None, *, upload: bool | None
    ) -> Clearance:
        """Check a saved batch that is unsigned, or whose files were kept back until now."""
        saved = await in_thread(batch.draft)
        if (clearance := Clearance.of_saved(batch, saved, upload=upload)) is not None:
            return clearance
        draft = replace(saved, disclose=saved.disclose | self.disclose)
        planned = draft if upload is None else replace(draft, with_objects=upload)
        candidate = await in_thread(
            Candidate.of, self.client, self.outbox, batch if folder is None else folder, planned
        )
        try:
            clearance = await pass_gate(candidate)
        except DisclosureRefusedError as error:
            error.saved_as = None if batch.is_signed else batch.path.name
            raise
        if not batch.is_signed and not any(batch.path.glob("*.statement")):
            rename = partial(with_public_names, is_model_chosen=draft.micro_batch > 0)
            draft = replace(draft, stages=await in_thread(rename, self.outbox, draft.network, draft.stages))
        if draft != saved:
            await in_thread(batch.keep_draft, draft)
        return clearance

    async def _check_unsent(self, batch: OutboxBatch) -> None:
        if batch.receipt() is not None:
            return
        try:
            await check_produced_batch(self.client, self.outbox, batch.draft(), batch.records())
        except UsageError as error:
            error.advice = Step(f"delete {batch.path}; then ", advice_of(error) or "", kind=StepKind.DISCARDS)
            raise


def _keep_choices(batch: OutboxBatch, draft: Draft) -> None:
    """Save the choices of a repeated submission, so that resuming follows them and not those of the first."""
    saved = batch.draft()
    if batch.is_signed:
        wanted = replace(saved, disclose=saved.disclose | draft.disclose)
    else:
        wanted = replace(saved, disclose=draft.disclose, with_objects=draft.with_objects)
    if wanted != saved:
        batch.keep_draft(wanted)


def _discard(batch: OutboxBatch) -> None:
    """Drop a batch that cannot be sent. If another submission has it by now, that one will fail and drop it too."""
    with suppress(BatchBusyError, FileNotFoundError):
        batch.drop()


def _discard_if_unsigned(batch: OutboxBatch) -> None:
    """Drop a draft that resuming could never sign. An encrypted one stays, so that the gate knows its images."""
    with suppress(CheckFailedError, OSError):
        is_begun = batch.is_signed or any(batch.path.glob("*.statement"))
        if not is_begun and not batch.draft().is_encrypted:
            _discard(batch)
