"""Resumes interrupted submissions, and sends again the batches that a node has lost.

Lost statements keep their old sequence numbers, so that their batches keep their links. A link names a statement, whose id depends on its sequence number, and a node accepts a key's statements only
in order. The saved statements of all lost batches are therefore sent as one sequence.

The sequence can have gaps, left by statements that are not sent again, such as a withdrawn batch or a change
of roles. Each unused number is filled with a `cancel` statement. Such a statement has no other effect, and
nodes do not count it as equivocation.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, UnreachableError
from facechain.client.base.node_requests import NodeRefused
from facechain.client.submitting.checks.uploadable_files import needs_programs_bytes
from facechain.client.submitting.delivering.prepared_batch import prepare_batch
from facechain.client.submitting.delivering.statement_sender import StatementSender
from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE, advice_without_role, predecessors
from facechain.client.submitting.outbox.sequence_numbers import (
    SEQUENCE_REFUSALS,
    next_sequence,
)
from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
from facechain.client.submitting.upkeep.lost_batches import (
    in_signed_order,
    is_final,
    is_lost,
    lost_batches,
    reopen_lost,
)
from facechain.client.submitting.upkeep.lost_links import sendable
from facechain.client.submitting.uploads.upload_result import UploadResult
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.short_repr import short_repr

from .submitter import Submitter

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.statement import Statement

    from .receipts import SubmissionReceipt


_log = logging.getLogger(__name__)


@short_repr("source", "receipt", "error")
@dataclass(frozen=True, slots=True, kw_only=True)
class ResumedBatch:
    """The result of resuming one batch's interrupted submission: either a receipt or an error."""

    path: str
    """The path from which the batch was first submitted."""
    receipt: SubmissionReceipt | None = None
    error: ClientError | None = None
    source: str = ""
    """The source of the batch's images, for use in messages: their path, or "a program's list"."""
    blocked_key: bytes | None = None
    """The key whose lost statements could not be sent again because of `error`.

    If that key signs anything new now, the links to its lost batches will change.
    """


class _Without(Outbox):
    """A view of an outbox that lacks the batches in some folders."""

    def __init__(self, outbox: Outbox, folders: Container[Path]) -> None:
        super().__init__(outbox.root)
        self._outbox, self._folders = outbox, folders

    def batches(self) -> tuple[OutboxBatch, ...]:
        return tuple(batch for batch in self._outbox.batches() if batch.path not in self._folders)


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
    statements. A damaged batch is not sent, and its result has the error.

    `key_of` opens the signing key of a batch, in place of the submitter's `open_key`. If all batches get the same
    key, pass its public key as `signer`. That key then also signs the batches of earlier keys that were rotated to
    it. `author` has the same effect as `signer`, and also skips the batches of all other keys.
    """
    client, outbox = submitter.client.persistent_for(submitter.timeout_seconds), submitter.outbox
    warn = submitter.on_warning or _log.warning
    damaged = await in_thread(outbox.damaged)
    outbox = _Without(outbox, damaged)
    with suppress(ClientError):  # the checks below report a node that does not answer
        await reopen_lost(client, outbox)
    signer, due = signer or author, {batch.path for batch, _ in unfinished(outbox, wait)}
    batches = [
        (batch, batch.draft()) for batch in outbox.batches() if batch.path in due or not is_final(batch)
    ]
    lineage: tuple[bytes, ...] = () if signer is None else (signer,)
    if signer is not None and any(draft.author != signer for _, draft in batches):
        with suppress(UnreachableError):  # each batch reports that error itself
            lineage = (signer, *await predecessors(client, signer))
    batches = [(batch, draft) for batch, draft in batches if author is None or draft.author in lineage]
    for path, damage in damaged.items():
        if author is None or _may_be_by(OutboxBatch(path), lineage):
            yield ResumedBatch(path=str(path), source=str(path), error=damage)
    finished = [batch for batch, _ in batches if batch.path not in due]
    lost = await lost_batches(client, finished, warn)
    due.update(batch.path for batch in lost)
    sending = partial(replace, submitter, client=client, lineage=lineage)
    queue = [
        (batch, draft, sending(open_key=submitter.open_key if key_of is None else partial(key_of, draft)))
        for batch, draft in in_signed_order([(batch, draft) for batch, draft in batches if batch.path in due])
    ]
    failures = await _keep_links(client, queue, warn, damaged)
    for failure in {error for _, error in failures.values()}:
        submitter.on_failure(failure, None)
    for batch, draft, sender in queue:
        if batch.path in failures and not await _needs_no_statement(client, batch):
            key, failure = failures[batch.path]
            failure.is_batch_kept = outbox.has_waiting(batch) and not needs_programs_bytes(batch)
            yield ResumedBatch(path=draft.path, source=draft.source, error=failure, blocked_key=key)
            continue
        try:
            receipt = await sender.deliver(batch, wait=max(wait, draft.wait))
            yield ResumedBatch(path=draft.path, source=draft.source, receipt=receipt)
        except ClientError as error:
            yield ResumedBatch(path=draft.path, source=draft.source, error=error)


def _may_be_by(damaged: OutboxBatch, keys: Container[bytes]) -> bool:
    with suppress(ClientError, OSError):
        return damaged.draft().author in keys
    return True


async def _needs_no_statement(client: NodeApi, batch: OutboxBatch) -> bool:
    """Return whether the node already has a batch, so that no statement needs to be sent for it.

    The batch's uploads and erasures can then proceed, even if other batches could not be sent again.
    """
    with suppress(ClientError):
        return batch.batch_id() is not None and not await is_lost(client, batch)
    return False


async def _keep_links(
    client: NodeApi,
    queue: Sequence[tuple[OutboxBatch, Draft, Submitter]],
    warn: Callable[[str], object],
    damaged: Mapping[Path, ClientError],
) -> dict[Path, tuple[bytes, ClientError]]:
    """Send each key's lost statements again in their original order.

    If that fails for a key, the result maps the path of each of its batches to the key and the error.
    """
    if not any(batch.given_link() for batch, _, _ in queue):
        return {}
    try:
        status = await client.status()
    except ClientError as error:
        return {batch.path: (draft.author, error) for batch, draft, _ in queue}
    by_key: dict[bytes, list[tuple[OutboxBatch, Submitter]]] = {}
    for batch, draft, submitter in queue:
        if draft.network == status.network_id and not status.syncing:
            by_key.setdefault(draft.keys_in(submitter.lineage)[0], []).append((batch, submitter))
    failures: dict[Path, tuple[bytes, ClientError]] = {}
    for key, batches in by_key.items():
        try:
            await _resend_in_order(client, key, batches, warn, damaged)
        except ClientError as error:
            failures |= {batch.path: (key, error) for batch, _ in batches}
    return failures


def unfinished(outbox: Outbox, wait: int) -> Iterator[tuple[OutboxBatch, int]]:
    """Yield each saved batch whose submission is incomplete, with the number of confirmations that it needs.

    A submission is incomplete if statements, confirmations or uploads are missing. The number is the larger
    of `wait` and what the original submission asked for.
    """
    for batch in outbox.batches():
        draft, receipt = batch.draft(), batch.receipt()
        wanted = max(wait, draft.wait)
        if (
            batch.is_being_resent
            or not (receipt and receipt["complete"] and receipt["confirmations"] >= max(wanted, 1))
            or (UploadResult.from_json(receipt["objects"]).needs_retry and (draft.folder or batch.paths()))
        ):
            yield batch, wanted


async def _resend_in_order(
    client: NodeApi,
    author: bytes,
    batches: Sequence[tuple[OutboxBatch, Submitter]],
    warn: Callable[[str], object],
    damaged: Mapping[Path, ClientError],
) -> None:
    """Send again those saved statements of an author's batches that can keep their ids.

    Their deliveries send the remaining statements afterwards.

    Raises:
        ClientError: sending stopped partway. Running the deliveries now would sign later batches again,
            which changes their links.
    """
    following, skipped = await next_sequence(client, author), 0
    saved: list[tuple[Statement, StatementSender]] = []
    for stored, submitter in batches:
        with suppress(DecodeError, FileNotFoundError):  # the delivery reports a damaged entry
            signed = (stored.statement(path.stem) for path in stored.path.glob("*.statement"))
            if any(statement and statement.sequence >= following for statement in signed):
                with stored.locked():
                    batch = await prepare_batch(client, submitter.outbox, stored, submitter.lineage)
                    sender = StatementSender(client, batch, submitter.open_key, submitter.timeout_seconds)
                    saved += [(item, sender) for item in await sender.lost_statements(following)]
    senders = {statement.id: sender for statement, sender in saved}
    try:
        for statement in await sendable(client, (statement for statement, _ in saved), following):
            _check_gap(author, range(following, statement.sequence), damaged)
            await senders[statement.id].resend(statement)
            skipped += statement.sequence - following
            following = statement.sequence + 1
    except NodeRefused as error:
        if error.code == NO_ROLE:
            error.advice = await advice_without_role(client, author)
        if error.code not in SEQUENCE_REFUSALS:  # else another program has taken the numbers
            raise
    finally:
        if skipped:
            warn(
                f"{skipped:,} of the lost statements of key {author.hex()} cannot be sent again. Repeat any "
                "withdrawal, grant or other change that this key made between the lost batches. If a batch "
                "from that period was no longer in the outbox, its link will remain broken"
            )


def _check_gap(author: bytes, gap: range, damaged: Mapping[Path, ClientError]) -> None:
    """Raise the error of a damaged batch that needs a sequence number in `gap`. Filling it would break that link."""
    for folder, damage in damaged.items() if gap else ():
        for path in folder.glob("*.statement"):
            with suppress(DecodeError, OSError):
                statement = OutboxBatch(folder).statement(path.stem)
                if statement and statement.author == author and statement.sequence in gap:
                    raise damage
