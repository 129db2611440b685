"""Waits until statements are final, so that their proof files verify for anybody who has the genesis file."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

from facechain.client.base.checkpoint_status import BLOCKS_BETWEEN, MARGIN_BLOCKS, Checkpoints, Overdue
from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.consensus.base.steps import Command, Plan, Step, StepKind

from .wait_argument import FINAL_WAIT_SECONDS, DefaultTimeout

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

POLL_SECONDS: Final = 1.0
REPORTED_BLOCKS: Final = 256
"""A node reports which of this many newest blocks have registrations."""
_SHOW_VOTES: Final = Step("to see which votes are missing, run ", Command("facechain checkpoint show"))


async def wait_until_final(
    client: NodeApi,
    statements: Sequence[bytes],
    *,
    timeout_seconds: float,
    height: int = 0,
    all_blocks: bool = False,
    resume: Step | None = None,
    on_overdue: Callable[[Checkpoints, Overdue], Awaitable[None]] | None = None,
    on_delay: Callable[[int, int], None] | None = None,
) -> int:
    """Wait until a checkpoint that auditors can follow covers the statements and `height`, and return its height.

    With `all_blocks`, it must also cover every registration that is on the chain now. `resume` says how the user can
    take up the wait again, if there is a way.

    `on_overdue` is called when the node begins to report a registration as overdue. The wait goes on, because a
    witness may still start. `on_delay` is called at the start if witnesses will not vote early. It gets the height
    of the last statement's block, and the number of blocks until the regular vote. A `DefaultTimeout`
    then begins only when that vote is due.

    Raises:
        CheckFailedError: the timeout expired, or a reorganisation made the node drop one of the statements.
    """
    if outlasts_delay := isinstance(timeout_seconds, DefaultTimeout):
        timeout_seconds = FINAL_WAIT_SECONDS
    clock = asyncio.get_running_loop().time
    started, waiting = clock(), list(statements)
    deadline = started + timeout_seconds
    client = client.until(deadline)
    if all_blocks:
        height = max(height, _last_registration(await client.checkpoints()))
    due = await _regular_vote_height(client, waiting[-1], on_delay) if waiting else 0
    spacing_seconds = (await client.params()).spacing_ms / 1_000 if due and outlasts_delay else 0
    was_overdue, tip = False, -1
    while True:
        # The checkpoint is read first, because a statement at or below it can no longer move.
        checkpoints = await client.checkpoints()
        final = checkpoints.final_height if checkpoints.links is None else checkpoints.links.height
        while waiting and await _is_covered(client, waiting[-1], final, resume):
            waiting.pop()
        if not waiting and final >= height:
            return final
        if on_overdue is not None and checkpoints.overdue is not None and not was_overdue:
            await on_overdue(checkpoints, checkpoints.overdue)
        was_overdue = checkpoints.overdue is not None
        if spacing_seconds and tip < checkpoints.height <= due:  # each block corrects the estimate
            tip = checkpoints.height
            deadline = clock() + (due - tip) * spacing_seconds + timeout_seconds
            client = client.until(deadline)
        if clock() + POLL_SECONDS > deadline:
            waited = f"{round(deadline - started) if spacing_seconds else timeout_seconds:g} s"
            reach = (
                f"proofs verify on other machines up to block {final}"
                if final
                else "there is no checkpoint yet"
            )
            raise CheckFailedError(
                f"your submission is on the chain, but is still not final after {waited}: {reach}",
                advice=Plan(resume and Step("to keep waiting, ", resume), _SHOW_VOTES),
            )
        await asyncio.sleep(POLL_SECONDS)


async def _regular_vote_height(
    client: NodeApi, statement: bytes, on_delay: Callable[[int, int], None] | None
) -> int:
    """Return the height of the tip at which witnesses vote for a statement's block, or 0 if they vote for it early."""
    status, checkpoints = await status_if_held(client, statement), await client.checkpoints()
    early = (*checkpoints.registrations, *checkpoints.removals, *checkpoints.changes)
    if status is None or status.height is None or status.height <= max((checkpoints.final_height, *early)):
        return 0
    due = status.height + -status.height % BLOCKS_BETWEEN + MARGIN_BLOCKS
    if on_delay is not None:
        on_delay(status.height, max(due - checkpoints.height, 1))
    return due


def _last_registration(checkpoints: Checkpoints) -> int:
    """Return a height above which the chain has no registration that is not final."""
    return max(checkpoints.registrations, default=checkpoints.height - REPORTED_BLOCKS)


async def _is_covered(client: NodeApi, statement: bytes, final: int, resume: Step | None) -> bool:
    status = await status_if_held(client, statement)
    if status is None:
        raise CheckFailedError(
            f"the node lost statement {statement.hex()} before it became final",
            advice=Step("to send it again, ", resume or Step("repeat the command", kind=StepKind.REPEATS)),
        )
    return status.height is not None and status.height <= final
