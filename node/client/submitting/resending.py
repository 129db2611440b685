"""Sends a key's lost statements again under their old sequence numbers, so that its batches keep their links.

A link names a statement, whose id depends on its sequence number, and a node accepts a key's statements only
in order. The saved statements of all lost batches are therefore sent as one sequence.

The sequence can have gaps, left by statements that are not sent again, such as a withdrawn batch or a change
of roles. Each unused number is filled with a `cancel` statement. Such a statement has no other effect, and
nodes do not count it as equivocation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import ABSENT
from facechain.node.client.base.node_requests import NodeRefused
from facechain.node.client.submitting.outbox.sequence_numbers import (
    SEQUENCE_REFUSALS,
    next_sequence,
    status_if_held,
)

from .key_rotation_lookup import NO_ROLE, advice_without_role
from .prepared_batch import prepare_batch
from .statement_sender import StatementSender

if TYPE_CHECKING:
    from facechain.consensus.statement import Statement
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import OutboxBatch

    from .submitter import Submitter

GAP_MAX: Final = 10_000
"""The largest gap in sequence numbers that is filled to keep a link. Each filler stays on the chain."""


async def resend_in_order(
    client: NodeApi,
    author: bytes,
    batches: Sequence[tuple[OutboxBatch, Submitter]],
    warn: Callable[[str], object],
) -> None:
    """Send again those saved statements of an author's batches that can keep their ids.

    `BatchDelivery.run` sends the remaining statements afterwards.

    Raises:
        ClientError: sending stopped partway. Running the deliveries now would sign later batches again,
            which changes their links.
    """
    following, skipped = await next_sequence(client, author), 0
    saved: list[tuple[Statement, StatementSender]] = []
    for group, submitter in batches:
        with suppress(DecodeError, FileNotFoundError):  # the delivery reports a damaged entry
            signed = (group.statement(path.stem) for path in group.path.glob("*.statement"))
            if any(statement and statement.sequence >= following for statement in signed):
                with group.locked():
                    batch = await prepare_batch(client, submitter.outbox, group, submitter.lineage)
                    sender = StatementSender(client, batch, submitter.open_key, submitter.timeout_seconds)
                    saved += [(item, sender) for item in await sender.lost_statements(following)]
    senders = {statement.id: sender for statement, sender in saved}
    try:
        for statement in await _sendable(client, (statement for statement, _ in saved)):
            if statement.sequence - following > GAP_MAX:
                break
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
                f"{skipped:,} of the lost statements of key {author.hex()[:16]} cannot be sent again; "
                "repeat any withdrawal, grant or other change that this key made between the lost batches; "
                "if the outbox no longer had a batch from that time, its link stays dead"
            )


async def _sendable(client: NodeApi, saved: Iterable[Statement]) -> list[Statement]:
    """Return the statements that can be sent again, in the order of their sequence numbers.

    A part is included if each of its stages is on the node or can be sent too. A stage is included if such a
    part needs it.
    """
    valid: dict[bytes, Statement] = {}
    last = -1
    # Two have the same number only after an earlier loss, and then the newer one counts.
    for statement in _needed(sorted(saved, key=lambda item: (item.sequence, -item.header.claimed_time_ms))):
        others = [await status_if_held(client, name) for name in _references(statement) - valid.keys()]
        if statement.sequence > last and all(others):
            valid[statement.id], last = statement, statement.sequence
    return _needed(list(valid.values()))


def _needed(ordered: Sequence[Statement]) -> list[Statement]:
    """Return the statements that register images, and the stage statements on which they depend, even indirectly."""
    needed: set[bytes] = set()
    for statement in reversed(ordered):
        if statement.kind is Kind.IMAGE_BATCH or statement.id in needed:
            needed |= {statement.id, *_references(statement)}
    return [statement for statement in ordered if statement.id in needed]


def _references(statement: Statement) -> set[bytes]:
    if (batch := statement.header.batch) is None:
        return set(Stage.decode(statement.payload).inputs)
    return {batch.model, batch.clustering, batch.filter} - {ABSENT}
