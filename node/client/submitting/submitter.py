"""Submits batches of images to a node, and resumes submissions that were interrupted.

Each batch is first saved in the *outbox*, a queue on disk, and then signed and sent. The commands and the
client classes all call `submit_batch` and `resume_batches`.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NotRequired, TypedDict, Unpack

from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.media.dataset.title import TITLE_STAGE_NAME
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, UnreachableError, UsageError
from facechain.node.client.base.node_requests import persistent_for
from facechain.node.client.submitting.checks.batch_terms import has_other_terms, terms_are_fixed
from facechain.node.client.submitting.checks.batch_titles import TitleFixedError, check_same_title
from facechain.node.client.submitting.checks.produced_batch_checks import check_produced_batch
from facechain.node.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.node.client.submitting.outbox.lost_batches import (
    in_signed_order,
    is_final,
    is_lost,
    lost_batches,
    reopen_lost,
)
from facechain.node.client.submitting.uploads.file_upload import max_file_bytes
from facechain.node.client.submitting.uploads.upload_result import UploadResult

from .delivery import BatchDelivery, Progress
from .key_rotation_lookup import predecessors
from .planning import DraftOptions, draft_batch
from .predecessor import UnknownPredecessorError
from .resending import resend_in_order

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.image_records import Records
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.batch.batch_reader import BatchFolder
    from facechain.node.client.submitting.outbox.store import Draft, Outbox, OutboxBatch

    from .batch_splitting_and_receipts import SubmissionReceipt

_log = logging.getLogger(__name__)


def _ignore(_warning: str) -> None:
    pass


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
    on_warning: Callable[[str], object] = _ignore
    """A callback for each warning about a batch that is known before it is sent. The receipt later lists all warnings."""
    lineage: tuple[bytes, ...] = ()
    """The public signing key, followed by the older keys that it has replaced through key rotation.

    The first key also signs any unfinished batches of the older ones.
    """

    async def submit(self, folder: BatchFolder, **options: Unpack[DraftOptions]) -> SubmissionReceipt:
        """Save a batch in the on-disk queue (the outbox), send it to the node, and return its receipt."""
        if folder.stand_in_files:
            from .replacement_face_provenance import with_stand_in_source

            folder = await with_stand_in_source(self.client, folder)
        folder, draft = draft_batch(folder, **options)
        for warning in folder.warnings:
            self.on_warning(warning)
        with suppress(
            UnreachableError
        ):  # the batch goes into the outbox, and is checked when it is delivered
            await check_produced_batch(self.client, self.outbox, draft, folder.records)
        if (draft.published_labels or draft.file_list or draft.published_model) and not self.lineage:
            from .inherited_labels import keys_back_to_author

            if lineage := await keys_back_to_author(self.client, folder, draft):
                inheriting = replace(self, lineage=lineage)
                return await inheriting.submit_draft(folder, replace(draft, author=lineage[-1]), options)
        return await self.submit_draft(folder, draft, options)

    async def submit_draft(
        self, folder: BatchFolder, draft: Draft, options: DraftOptions
    ) -> SubmissionReceipt:
        """Save and send the batch that `draft_batch` has made of `folder` and `options`."""
        records = await self._encrypted_records(folder) if draft.sealed else folder.records
        keep, has_terms = (
            partial(self.outbox.keep, draft, records, folder.looks, folder.file_list),
            options.get("terms"),
        )
        group = await in_thread(keep)
        if has_terms and group.draft().terms != draft.terms:
            if group.is_signed:
                raise terms_are_fixed(draft)
            await in_thread(group.drop)
            group = await in_thread(keep)
        if options.get("title") is not None:
            check_same_title(draft, group.draft().title)
        if options.get("model") is not None and not _models(draft) <= _models(group.draft()):
            raise UsageError(
                f"the images of {folder.path} were already submitted with another model or with none",
                advice="a registration cannot be changed; leave out --model to get its receipt",
            )
        receipt = await self.deliver(group, wait=draft.wait, folder=folder, upload=draft.with_objects)
        earlier = None if any(group.path.glob("part-*.statement")) else receipt.parts[0].id
        if has_terms and earlier is not None and await has_other_terms(self.client, draft, earlier):
            await in_thread(group.drop)  # it only repeats a registration from another outbox
            raise terms_are_fixed(draft)
        return receipt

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
        delivery = self.delivery_of(group, folder=folder, upload=upload)
        try:
            with group.locked():
                return await self._run(delivery, group, wait)
        except TitleFixedError:
            group.drop()  # nothing of it is signed, and it can never be sent
            raise
        except UnknownPredecessorError as error:
            if folder is None:
                error.advice = (
                    f"run `facechain outbox drop {group.path.name}`, and submit the batch with the right link"
                )
            else:
                group.drop()
            raise
        except ModelWithdrawnError as error:
            if folder is not None and group.statement("part-0000") is None:
                group.drop()  # so that the images can be submitted with another model
            elif group.draft().path:  # a marking client's batch has none
                error.advice = (
                    f"{error.advice}. The batch from {group.draft().source} is kept for `facechain submit --resume`; "
                    f"to give it up or to change its model, run `facechain outbox drop {group.path.name}`"
                )
            raise

    def delivery_of(
        self, group: OutboxBatch, *, folder: BatchFolder | None = None, upload: bool | None = None
    ) -> BatchDelivery:
        """Prepare to send a batch. The arguments are those of `deliver`."""
        return BatchDelivery(
            self.client,
            self.outbox,
            group,
            open_key=self.open_key,
            timeout_seconds=self.timeout_seconds,
            folder=folder,
            with_objects=upload,
            on_progress=self.on_progress,
            lineage=self.lineage,
            # The warning about the quota is in no receipt, since the submission then fails.
            on_warning=_log.warning if self.on_warning is _ignore else self.on_warning,
        )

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
            error.advice = f"delete {group.path}; then {error.advice}"
            raise


class DeliveryOptions(TypedDict):
    """The timeout and the callbacks for sending a batch of images to a node; see the fields of `Submitter`."""

    timeout_seconds: float
    on_progress: Progress
    on_failure: NotRequired[Callable[[ClientError, SubmissionReceipt | None], object]]
    on_warning: NotRequired[Callable[[str], object]]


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


async def submit_batch(
    client: NodeApi,
    outbox: Outbox,
    folder: BatchFolder,
    open_key: Callable[[], LedgerKey],
    delivery: DeliveryOptions,
    **options: Unpack[DraftOptions],
) -> SubmissionReceipt:
    """Save a batch in the on-disk queue `outbox`, send it to the node, and return its receipt."""
    client = persistent_for(client, delivery["timeout_seconds"])
    return await Submitter(client=client, outbox=outbox, open_key=open_key, **delivery).submit(
        folder, **options
    )


async def resume_batches(
    client: NodeApi,
    outbox: Outbox,
    open_key: Callable[[str], LedgerKey],
    delivery: DeliveryOptions,
    *,
    wait: int,
    author: bytes | None = None,
    signer: bytes | None = None,
    key_names: Mapping[bytes, str] | None = None,
) -> AsyncIterator[ResumedBatch]:
    """Finish each batch in `outbox` that is incomplete or that the node has lost, and yield its result.

    A failure does not stop the other batches, except those that would take the sequence numbers of lost
    statements.

    `open_key` returns the signing key for the key name saved with a batch. That name is empty if a program
    submitted the batch, unless it marked the images and `key_names` has their key.
    If `open_key` always returns the same key, pass its public key as `signer`. That key
    then also signs the batches of earlier keys that were rotated to it. `author` has the same effect as
    `signer`, and also skips the batches of all other keys.
    """
    client = persistent_for(client, delivery["timeout_seconds"])
    warn = delivery.get("on_warning", _log.warning)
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
    sending = partial(Submitter, client=client, outbox=outbox, lineage=lineage, **delivery)
    queue = [
        (
            group,
            draft,
            sending(open_key=partial(open_key, _key_name(draft, key_names or {}))),
        )
        for group, draft in in_signed_order([(group, draft) for group, draft in batches if group.path in due])
    ]
    failures = await _keep_links(client, queue, warn)
    if on_failure := delivery.get("on_failure"):
        for failure in {error for _, error in failures.values()}:
            on_failure(failure, None)
    for group, draft, submitter in queue:
        if group.path in failures and not await _needs_no_statement(client, group):
            key, failure = failures[group.path]
            yield ResumedBatch(path=draft.path, source=draft.source, error=failure, blocked_key=key)
            continue
        try:
            receipt = await submitter.deliver(group, wait=max(wait, draft.wait))
            yield ResumedBatch(path=draft.path, source=draft.source, receipt=receipt)
        except ClientError as error:
            yield ResumedBatch(path=draft.path, source=draft.source, error=error)


def _key_name(draft: Draft, key_names: Mapping[bytes, str]) -> str:
    return draft.key if draft.path else key_names.get(draft.author, "")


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
    by_key: dict[bytes, dict[Path, BatchDelivery]] = {}
    for group, draft, submitter in queue:
        if draft.network == status.network_id and not status.syncing:
            delivery = submitter.delivery_of(group)
            by_key.setdefault(delivery.keys_of(draft)[0], {})[group.path] = delivery
    failures: dict[Path, tuple[bytes, ClientError]] = {}
    for key, deliveries in by_key.items():
        try:
            await resend_in_order(client, key, list(deliveries.values()), warn)
        except ClientError as error:
            failures |= dict.fromkeys(deliveries, (key, error))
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
            or (UploadResult.from_json(receipt["objects"]).needs_retry and Path(draft.path).exists())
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
