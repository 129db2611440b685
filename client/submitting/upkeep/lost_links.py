"""Decides which lost batches can still get their links back, and keeps other batches from taking their numbers.

A link names a statement, whose id depends on its sequence number. A lost batch therefore keeps its link only until
its key uses that number again, or the number of a stage on which the batch depends.

A batch is held back only for the sake of statements that resuming would send, so that resuming ends the refusal.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError, RefusedError
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.sequence_numbers import next_sequence, status_if_held
from facechain.client.submitting.outbox.store import Outbox, OutboxBatch, drop_command
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import ABSENT, Statement
from facechain.node.repair_advice import command_in

from .lost_batches import lost_from_archive, published, unmark_final

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

GAP_MAX: Final = 10_000
"""The largest gap in sequence numbers that is filled to keep a link. Each filler stays on the chain."""


async def check_no_link_at_stake(
    client: NodeApi,
    outbox: Outbox,
    key: bytes,
    resendable: Callable[[OutboxBatch, int], Awaitable[list[Statement]]],
) -> None:
    """Raise an error if the next statement of `key` would end the chance of a lost batch to get its link back.

    `resendable` returns the statements that resuming would offer for a batch, from a sequence number on.

    Raises:
        RefusedError: resuming must come first.
        CheckFailedError: such a batch is damaged, and must first be repaired or set aside.
    """
    following = await next_sequence(client, key)
    saved = await _saved_from(client, outbox, key, following)
    owners = {statement.id: batch for batch, statements in saved.items() for statement in statements}

    async def restored_by(statements: Iterable[Statement]) -> list[OutboxBatch]:
        parts = filter(_is_first_part, await sendable(client, statements, following))
        return [
            owners[part.id]
            for part in parts
            if part.id in owners and not await status_if_held(client, part.id)
        ]

    if not (candidates := await restored_by(chain(*saved.values()))):
        return
    offered: list[Statement] = []
    for batch in saved:
        if (damage := await in_thread(batch.damage)) is None:
            try:
                offered += await resendable(batch, following)
            except CheckFailedError, FileNotFoundError:
                if batch.path.exists():  # or else another process has moved it
                    raise
        elif batch in candidates and _may_have_live_link(batch):
            raise damage
    if at_stake := await restored_by(offered):
        raise _refusal(outbox, at_stake, is_syncing=(await client.status()).syncing)


def _refusal(outbox: Outbox, at_stake: Sequence[OutboxBatch], *, is_syncing: bool) -> RefusedError:
    when = (
        "wait until the node has caught up, and then run "
        if is_syncing
        else "to send those batches first, run "
    )
    resume = command_in(outbox.data_dir, "submit", "--resume")
    drop = drop_command(at_stake[0].path.name.rpartition("-")[2], outbox.data_dir)  # resuming unarchives it
    return RefusedError(
        f"the batch was not signed, because the node is missing {len(at_stake):,} of this key's earlier "
        f"batches, whose links would then never work again, starting with {at_stake[0].given_link()}",
        advice=Plan(
            Step(when, resume, kind=StepKind.RESUMES),
            Step("only if resuming cannot send that batch, give up its link with ", drop),
        ),
    )


async def warn_of_lost_links(
    client: NodeApi, outbox: Outbox, key: bytes, warn: Callable[[str], object]
) -> None:
    """Warn if the next statement of `key` ends the chance of a lost batch to come back under its link.

    A withdrawal or an erasure may be urgent, so this neither refuses nor fails.
    """
    with suppress(ClientError, OSError):
        if lost := await lost_with_unused_numbers(client, outbox, key):
            warn(
                f"the node is missing {len(lost):,} of this key's batches. This command uses the next "
                f"sequence number, so their links may never work again, starting with {lost[0].given_link()}. "
                f"Afterwards, run `{command_in(outbox.data_dir, 'submit', '--resume')}` to register the batches "
                "again, and share any new links"
            )


async def lost_with_unused_numbers(client: NodeApi, outbox: Outbox, key: bytes) -> list[OutboxBatch]:
    """Return the published batches whose sequence numbers `key` has not used at the node, except withdrawn ones."""
    saved = await _saved_from(client, outbox, key, await next_sequence(client, key))
    return list(filter(_may_have_live_link, published(saved, (await client.status()).network_id)))


def _may_have_live_link(batch: OutboxBatch) -> bool:
    if any(batch.path.glob("*.withdrawn")):
        return False
    with suppress(CheckFailedError, OSError):
        return batch.given_link() is not None
    return True


async def _saved_from(
    client: NodeApi, outbox: Outbox, key: bytes, first: int
) -> dict[OutboxBatch, list[Statement]]:
    """Return the statements that `key` has saved with the sequence number `first` or later, by batch and in order.

    Their batches are no longer marked as final, so that resuming checks them.
    """
    network = (await client.status()).network_id
    signed = await in_thread(BatchIndex(outbox).signed_from, network, key, first)
    waiting = [batch for batch in signed if batch.path.parent == outbox.root / "groups"]
    archived = await lost_from_archive(client, outbox, network) if len(waiting) < len(signed) else []

    def is_wanted(item: Statement) -> bool:
        return item.author == key and item.sequence >= first and item.has_valid_signature(network)

    def read() -> dict[OutboxBatch, list[Statement]]:
        found = []
        for batch in (*waiting, *archived):
            newest = next(_statements(batch, ["part-0000"]), None) or next(_statements(batch), None)
            if newest is not None and is_wanted(newest):
                found.append((newest.sequence, batch))
        batches = [batch for _, batch in sorted(found, key=lambda item: item[0])]
        if batches:
            unmark_final(batches)
        return {batch: list(filter(is_wanted, _statements(batch))) for batch in batches}

    return await in_thread(read)


def _statements(batch: OutboxBatch, slots: Sequence[str] = ()) -> Iterator[Statement]:
    """Yield a batch's readable statements in `slots`, or else all of them, starting with the last stage."""
    for slot in slots or sorted((path.stem for path in batch.path.glob("*.statement")), reverse=True):
        with suppress(DecodeError, OSError):  # resuming reports the damage
            if (statement := batch.statement(slot)) is not None:
                _references(statement)  # decodes a stage's payload
                yield statement


def _is_first_part(statement: Statement) -> bool:
    return statement.header.batch is not None and statement.header.batch.part_index == 0


async def sendable(client: NodeApi, saved: Iterable[Statement], following: int) -> list[Statement]:
    """Return the statements that can be sent again, in order, if the key's next sequence number is `following`.

    A part is included if each of its stages is on the node or can be sent too. A stage is included if such a
    part needs it. The list ends before a gap of more than `GAP_MAX`.
    """
    valid: dict[bytes, Statement] = {}
    missing: set[bytes] = set()
    # Two have the same number only after an earlier loss, and then the newer one counts.
    for statement in _needed(sorted(saved, key=lambda item: (item.sequence, -item.header.claimed_time_ms))):
        others = _references(statement) - valid.keys()
        missing.update([name for name in others - missing if not await status_if_held(client, name)])
        if 0 <= statement.sequence - following <= GAP_MAX and missing.isdisjoint(others):
            valid[statement.id], following = statement, statement.sequence + 1
        else:
            missing.add(statement.id)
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
