"""Signs, saves and sends the statements of one batch.

First come the statements about how the batch was made ("stages"), and then those that register its images ("parts").
Each is written to the outbox before it is sent.

Nothing is sent twice: a statement that the node already has is reused, and so is an identical one by the same
author. Each key numbers its statements. If another statement takes a number meanwhile, the affected statement
is signed again, as are those that refer to it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError, RefusedError
from facechain.client.base.failures import is_line_failure
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.base.node_requests import NodeRefused
from facechain.client.base.responses import Receipt, StatementStatus
from facechain.client.submitting.checks.private_digest import digest_warnings, signed_digest_warning
from facechain.client.submitting.checks.reuse import reusable
from facechain.client.submitting.checks.withdrawn_models import (
    check_models,
    known_stages,
    named_stages,
    withdrawn_twins,
)
from facechain.client.submitting.lookups.publication import publication_of
from facechain.client.submitting.outbox.batch_splitting import Part, part_header
from facechain.client.submitting.outbox.sent_decisions import SentDecisions
from facechain.client.submitting.outbox.sequence_numbers import (
    SEQUENCE_REFUSALS,
    SIGNINGS_MAX,
    is_superseded,
    next_sequence,
    signing_lock,
)
from facechain.client.submitting.outbox.statement_signing import sign_now
from facechain.client.submitting.receipts import MISSING, StatementProgress
from facechain.client.submitting.removals.attachment_erasure import erasure_name
from facechain.client.submitting.removals.shared_images import removed_images
from facechain.client.submitting.upkeep.lost_batches import (
    BatchWithdrawn,
    check_not_withdrawn,
    note_stale_withdrawals,
)
from facechain.client.submitting.upkeep.lost_links import check_no_link_at_stake
from facechain.client.submitting.uploads.pieces import statement_in_pieces
from facechain.consensus.audit.publishable_digests import publishable_details
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import AnyPayload, Cancel
from facechain.consensus.withhold_or_erase_requests import Erasure, Publication
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD

from .prepared_batch import BatchProgress, PreparedBatch, prepare_batch
from .signing_again import check_in_step, check_not_signed_by_successor, check_really_lost

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import OutboxBatch
    from facechain.client.submitting.removals.pending_erasures import PendingErasures
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.statement import BatchHeader, Statement
    from facechain.media.dataset.stage_records import StageRecord


class StatementSender:
    """Makes sure that a node has each statement of a batch, and notes the node's answers in `progress`."""

    def __init__(
        self,
        client: NodeApi,
        batch: PreparedBatch,
        open_key: Callable[[], LedgerKey],
        timeout_seconds: float,
        pause: Callable[[float], Awaitable[object]] = asyncio.sleep,
    ) -> None:
        self._client = client
        self._open_key = open_key
        self._timeout_seconds = timeout_seconds
        self._deadline = asyncio.get_running_loop().time() + timeout_seconds
        self._pause = pause
        self._key: LedgerKey | None = None
        self._are_models_checked = False
        self._are_links_checked = False
        self._is_proven_lost = False
        self.batch = batch
        self.progress = BatchProgress.of(batch)

    async def send_all(self, on_progress: Callable[[str, int, int], None]) -> None:
        """Send the stages, and then the parts, each followed by its erasures. Skip what the node already has."""
        stages, parts = self.progress.stages, self.progress.parts
        ids: dict[str, bytes] = {}
        self._are_models_checked = self._are_links_checked = False
        for number, (stage, item) in enumerate(zip(self.batch.draft.stages, stages, strict=True)):
            await self._send_stage(stage, item, ids)
            on_progress("submit", number + 1, len(stages) + len(parts))
        self.progress.warnings += await digest_warnings(self._client, self.batch.draft, ids, self.batch.keys)
        for part, item in zip(self.batch.parts, parts, strict=True):
            await self._send_part(part, item, ids)
            await self._send_erasures(part, item)
            on_progress("submit", len(stages) + part.index + 1, len(stages) + len(parts))

    async def pause_in_time(self, seconds: float) -> bool:
        """Sleep and return True, or return False at once if the timeout would expire meanwhile."""
        if is_in_time := asyncio.get_running_loop().time() + seconds <= self._deadline:
            await self._pause(seconds)
        return is_in_time

    async def is_all_held(self) -> bool:
        """Ask the node about this batch's statements, update their status, and return whether it has them all.

        This is part of a wait, so it outlasts a restart of the node.
        """
        client = self._client.until(self._deadline)
        for item in (*self.progress.stages, *self.progress.parts):
            if item.id is None or not await self._is_held(item, item.id, client):
                return False
        return True

    async def lost_statements(self, first: int) -> list[Statement]:
        """Return the saved statements that may be sent again, from the sequence number `first` on.

        The batch's parts are included only if an earlier submission reported the batch's link to the user. If
        such a batch has statements to send, it is marked as unfinished until its delivery has repeated its
        erasures and uploads. See the module `resending`.
        """
        saved, link = self.batch.saved, self.batch.given_link
        found = await self.resendable(first)
        if found and link and (receipt := saved.receipt()):
            await in_thread(saved.keep_receipt, {**receipt, "former_link": link})
        return found

    async def resendable(self, first: int) -> list[Statement]:
        """Return the `lost_statements`, without marking the batch as unfinished."""
        saved, link = self.batch.saved, self.batch.given_link
        found: list[Statement] = []
        with suppress(BatchWithdrawn):  # the delivery reports it
            for item in (*self.progress.stages, *(self.progress.parts if link else ())):
                statement = saved.statement(item.slot)
                if statement and statement.sequence >= first and await self._may_resend(item, statement):
                    found.append(statement)
        return found

    async def _may_resend(self, item: StatementProgress, statement: Statement) -> bool:
        if statement.author != self.batch.keys[0]:
            return False
        await self._check_not_withdrawn(item, statement.header.batch)
        if statement.header.batch is None:
            return True
        await self._check_models()
        return not await self._reusable(self.batch.parts[statement.header.batch.part_index])

    async def resend(self, statement: Statement) -> None:
        """Send one of the `lost_statements`, with a timeout of its own.

        Any unused sequence numbers below its own are first filled with `cancel` statements.
        """
        self._deadline = asyncio.get_running_loop().time() + self._timeout_seconds
        status = await self._client.status()
        check_final_blocks(status)
        async with signing_lock(self.batch.outbox.root, statement.author, self._timeout_seconds):
            if unused := range(await next_sequence(self._client, statement.author), statement.sequence):
                await check_in_step(self._client, self.batch, status)
            for sequence in unused:
                key, network = self.signing_key(), self.batch.genesis.network_id
                await self._send(
                    await sign_now(key, network, Kind.CANCEL, Cancel(note=""), sequence=sequence)
                )
            await self._check_not_superseded(statement)
            await self._send(statement)

    async def _send_stage(self, stage: StageRecord, item: StatementProgress, ids: dict[str, bytes]) -> None:
        network, author = self.batch.genesis.network_id, self.batch.keys[0]
        saved = stage.payload(ids)
        payload = replace(saved, details=publishable_details(saved.details, self.batch.draft.stages))
        # The two differ if the saved batch has a plain digest of real faces. What is already signed is still reused.
        encoded, forms = payload.encode(), (saved.encode(), payload.encode())
        kept = self.batch.saved.statement(item.slot)
        # A registered batch keeps its stages, even if the outbox has since forgotten or replaced them.
        own = self.batch.earlier_ids.get(item.slot) if self.batch.was_complete else None

        async def others() -> Sequence[bytes]:
            known = (self.batch.outbox.stage_id(network, author, form) for form in dict.fromkeys(forms))
            return [other for other in dict.fromkeys((own, *known)) if other is not None]

        await self._ensure_submitted(
            item,
            payload,
            None,
            kept=kept if kept is not None and kept.payload in forms else None,
            others=others,
        )
        if item.id is not None:
            ids[item.label] = item.id
            signed = kept.payload if kept is not None and kept.id == item.id else encoded
            if signed != encoded:
                self.progress.warnings.append(signed_digest_warning(self.batch.draft))
            if item.id not in await others():
                await in_thread(self.batch.outbox.keep_stage, network, author, signed, item.id)

    async def _send_part(self, part: Part, item: StatementProgress, ids: dict[str, bytes]) -> None:
        header = part_header(self.batch.draft, self.batch.parts, part, ids)
        kept = self.batch.saved.statement(item.slot)
        if kept is not None and kept.header.batch != header:
            kept = None
        await self._ensure_submitted(
            item, part.payload, header, kept=kept, others=lambda: self._reusable(part)
        )
        if (signed := self.batch.saved.statement(item.slot)) and signed.id == item.id:
            self.progress.author = signed.author
        if item.id is not None:
            self.progress.removed[part.index] = await removed_images(self._client, item.id)
            if item.reused:
                await self._note_publication(item.id)

    async def _note_publication(self, reused: bytes) -> None:
        """Note if a reused part is more public than the draft. A pruned one no longer says so."""
        known = self.progress.reused_publication or self.batch.draft.publication
        if known is Publication.PUBLISHED:
            return
        header = (await self._client.statement(reused)).content.get("batch")
        if isinstance(header, dict):
            found = await publication_of(self._client, header)
            if found.openness > known.openness:
                self.progress.reused_publication = found

    async def _reusable(self, part: Part) -> Sequence[bytes]:
        return await reusable(self._client, self.batch.keys, self.batch.draft, self.batch.parts, part)

    async def _send_erasures(self, part: Part, item: StatementProgress) -> None:
        """Ask nodes to erase those images of one statement (`part`) that the user erased before the batch was sent."""
        for name, record, erasures in await in_thread(self._erasures_of, part):
            if item.id is not None and not (part.index and record == ATTACHMENTS_RECORD):
                await erasures.send(
                    self._client, self.signing_key, name, Erasure(batch=item.id, record=record)
                )

    def _erasures_of(self, part: Part) -> list[tuple[bytes, int | None, PendingErasures]]:
        """Return the name, the record and the set of each erasure in a part. The record None means all images."""
        if not (erased := self.batch.erased()):  # read anew, since `erase` may run while this batch is sent
            return []
        named: list[tuple[int | None, bytes]] = [
            (ATTACHMENTS_RECORD, erasure_name(self.batch.saved)),
            (None, part.records_root),
            *enumerate(part.payload.records.file_hashes()),
        ]
        return [(name, record, erased[name]) for record, name in named if name in erased]

    async def _ensure_submitted(
        self,
        item: StatementProgress,
        payload: AnyPayload,
        header: BatchHeader | None,
        *,
        kept: Statement | None,
        others: Callable[[], Awaitable[Sequence[bytes]]],
    ) -> None:
        """Ensure that the node has a statement with `payload`, and update that statement's progress, `item`.

        `kept` is a statement that an earlier attempt signed and saved, or None. The function `others` returns
        the ids of equivalent statements. If the node has `kept` or an equivalent, nothing is sent. Otherwise
        `kept` is sent. A new statement is signed only as a last resort.
        """
        if kept is not None and await self._is_held(item, kept.id):
            item.reused = self.batch.was_complete
            return None
        statement = kept if kept is not None and kept.author == self.batch.keys[0] else None
        for _ in range(SIGNINGS_MAX):
            # Check before each attempt, since an earlier statement with the same records may have taken the
            # sequence number.
            if await self._reuse(item, await others()):
                return None
            check_final_blocks(await self._client.status())
            await self._check_models()
            await self._check_not_withdrawn(item, header)
            if statement is None:
                self._is_proven_lost = self._is_proven_lost or await check_really_lost(
                    self._client, self.batch, item.slot, self.pause_in_time
                )
                if kept is not None:
                    await check_not_signed_by_successor(self._client, self.batch, kept.author)
                await self._check_links()
                self.signing_key()  # it may ask for a passphrase, for which no other program should wait
            try:
                async with signing_lock(self.batch.outbox.root, self.batch.keys[0], self._timeout_seconds):
                    if statement is None:
                        sequence = await next_sequence(self._client, self.batch.keys[0])
                        # Another program may have registered the same meanwhile. One that does not share
                        # this lock, and registers it after this check, takes the same sequence number.
                        if await self._reuse(item, await others()):
                            return None
                        statement = await self._sign(item.slot, payload, header, sequence)
                    else:
                        await self._check_not_superseded(statement)
                    return _update(item, await self._send(statement))
            except NodeRefused as error:
                item.level = Receipt.REFUSED
                if error.code not in SEQUENCE_REFUSALS:
                    raise
                statement = None
        raise RefusedError(
            f"{item.label} could not get a sequence number, because another program keeps signing with the same key",
            advice="wait for that program to finish, or use another key",
        )

    async def _reuse(self, item: StatementProgress, equivalents: Sequence[bytes]) -> bool:
        """Take the first of the equivalent statements that the node has, and return whether there is one."""
        for other in equivalents:
            if await self._is_held(item, other):
                item.reused = True
                return True
        return False

    async def _check_links(self) -> None:
        """Refuse a new sequence number while a lost batch needs it, which may be this batch itself.

        Marked images are not held back, because customers already have them.
        """
        client, outbox, keys = self._client, self.batch.outbox, self.batch.keys

        async def resendable(saved: OutboxBatch, first: int) -> list[Statement]:
            lineage = tuple(dict.fromkeys((*keys, (await in_thread(saved.draft)).author)))
            lost = await prepare_batch(client, outbox, saved, lineage)
            return await StatementSender(client, lost, self._open_key, self._timeout_seconds).resendable(
                first
            )

        if not self._are_links_checked and not self.batch.draft.is_from_marking_client:
            await check_no_link_at_stake(client, outbox, keys[0], resendable)
        self._are_links_checked = True

    async def _check_models(self) -> None:
        """Raise ModelWithdrawnError if the batch would name a withdrawn model or withdrawn training data."""
        if self._are_models_checked:
            return
        stages = self.batch.draft.stages
        ids = await in_thread(
            known_stages, self.batch.outbox, self.batch.genesis.network_id, self.batch.keys[0], stages
        )
        ids |= {item.label: item.id for item in self.progress.stages if item.id is not None}
        outbox, named = self.batch.outbox, named_stages(self.batch.draft)
        twins = await withdrawn_twins(self._client, outbox, self.batch.keys[0], stages)
        await check_models(self._client, stages, ids, named, outbox.data_dir, twins=twins)
        self._are_models_checked = True

    async def _check_not_withdrawn(self, item: StatementProgress, header: BatchHeader | None) -> None:
        """Raise BatchWithdrawn if the statement was sent before, and sending it again could undo a withdrawal."""
        if lost := item.id or self.batch.earlier_ids.get(item.slot):
            erased: set[int | None] = set()
            if header is not None:
                found = await in_thread(self._erasures_of, self.batch.parts[header.part_index])
                erased = {record for _, record, _ in found}
                erased.update(range(header.record_count) if None in erased else ())
            await note_stale_withdrawals(
                self._client, self.batch.saved, item.slot, lost, keys=self.batch.keys, erased=erased
            )
        await in_thread(check_not_withdrawn, self.batch.outbox, self.batch.saved, item.slot)

    async def _is_held(
        self, item: StatementProgress, statement_id: bytes, client: NodeApi | None = None
    ) -> bool:
        try:
            status = await (client or self._client).statement(statement_id)
        except NotFoundError:
            item.level = MISSING
            return False
        if status.receipt is Receipt.REFUSED:
            item.level = Receipt.REFUSED
            return False
        _update(item, status)
        return True

    async def _sign(
        self, slot: str, payload: AnyPayload, header: BatchHeader | None, sequence: int
    ) -> Statement:
        """Sign a statement with the number `sequence`, and save it on disk under the name `slot`.

        If `header` is given, the statement registers images. If it is None, the statement records a step in
        how they were made.
        """
        key, kind = self.signing_key(), Kind.STAGE if header is None else Kind.IMAGE_BATCH
        statement = await sign_now(
            key, self.batch.genesis.network_id, kind, payload, sequence=sequence, batch=header
        )
        if (earlier := self.batch.saved.statement(slot)) is not None:
            decisions = SentDecisions(self.batch.outbox.root, self.batch.genesis.network_id)
            await in_thread(decisions.note_new_id, earlier.id, statement.id)
        await in_thread(self.batch.saved.keep_statement, slot, statement)
        return statement

    def signing_key(self) -> LedgerKey:
        """Open the signing key. Raise RefusedError if the batch belongs to another key."""
        if self._key is None:
            self._key = self._open_key()
        if self._key.public != self.batch.keys[0]:
            name = self.batch.draft.key or self.batch.draft.author.hex()
            raise RefusedError(
                f"the batch from {self.batch.draft.source} belongs to key {name}, not to key {self._key.public.hex()}",
                advice="specify the batch's key with --key, or submit the images again with the other key",
            )
        return self._key

    async def _check_not_superseded(self, statement: Statement) -> None:
        """Refuse a saved statement whose number another has taken, for which the node would report equivocation."""
        if await is_superseded(self._client, statement):
            raise NodeRefused(
                "sequence-taken", f"another statement already has sequence number {statement.sequence}"
            )

    async def _send(self, statement: Statement) -> StatementStatus:
        """Submit a statement. Repeat it after `Retry-After` until the deadline, and in pieces after a drop or a 413."""
        retries, submit = self._client.retries(), self._client.submit
        while True:
            try:
                return await submit(statement)
            except ClientError as error:
                seconds = error.retry_after_seconds if isinstance(error, NodeRefused) else None
                if is_line_failure(error):
                    await retries.pause_or_raise(error)
                    if await statement_in_pieces(self._client, statement):
                        submit = self._client.submit_uploaded
                elif self._client.upload_size.shrinks_after(error, len(statement.encode())):
                    if submit != self._client.submit or not await statement_in_pieces(
                        self._client, statement
                    ):
                        raise
                    submit = self._client.submit_uploaded
                elif submit != self._client.submit and error.code == "wrong-offset":
                    submit = self._client.submit  # the node has lost the pieces
                elif seconds is None or not await self.pause_in_time(seconds):
                    raise
            await self._check_not_superseded(statement)


def _update(item: StatementProgress, status: StatementStatus) -> None:
    item.id = status.id
    item.level = status.receipt
    item.height = status.height
    item.confirmations = status.confirmations
