"""Keeps a client from signing two statements with one sequence number, which nodes report as equivocation.

This could happen by accident in two ways. Two programs may ask for a number at the same moment, and a saved
statement may be sent after another one has taken its number.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

from facechain.client.base.errors import NotFoundError, RefusedError
from facechain.client.base.responses import Receipt, StatementStatus
from facechain.system.files.locks import file_lock

from .store import shared_outbox

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.statement import Statement

SIGNINGS_MAX: Final = 8
"""Maximum number of attempts to get one statement accepted.

A new attempt, with a new signature, is needed when another statement of the same key takes its sequence
number.
"""

SEQUENCE_REFUSALS: Final = frozenset({"bad-sequence", "sequence-taken", "sequence-gap"})
"""A node's error codes for a statement with the wrong sequence number, which is then signed again."""
LOCK_POLL_SECONDS: Final = 0.02
LOCK_POLLS_MAX: Final = 500
"""The number of attempts to take the lock, about ten seconds in all, before signing without it.

Without this limit, a suspended process that holds the lock could delay a revocation.
"""
TURN_SECONDS_MIN: Final = 60.0
"""A task waits at least this long for the other tasks that sign with its key. One request may be retried for 45 s."""

_turns: Final = WeakValueDictionary[Hashable, asyncio.Lock]()


async def next_sequence(client: NodeApi, author: bytes) -> int:
    """Return the sequence number for the author's next statement.

    Signing begins here, so a node that is too old is refused. The number follows that of the last statement which
    the node accepted from this client and still has, even if the node offers a lower one.
    """
    await client.check_version()
    offered = (await client.account(author)).next_sequence
    if (last := client.last_accepted.get(author)) is not None:
        sequence, statement_id = last
        if offered <= sequence and await status_if_held(client, statement_id):
            return sequence + 1
    return offered


async def is_superseded(client: NodeApi, statement: Statement) -> bool:
    """Return whether another statement has taken the number of a saved one, which must then not be sent."""
    if await next_sequence(client, statement.author) <= statement.sequence:
        return False
    return await status_if_held(client, statement.id) is None


async def status_if_held(client: NodeApi, statement_id: bytes) -> StatementStatus | None:
    """Return the status of a submitted statement, or None if the node lacks the statement or has dropped it."""
    try:
        status = await client.statement(statement_id)
    except NotFoundError:
        return None
    return None if status.receipt is Receipt.REFUSED else status


@asynccontextmanager
async def signing_lock(
    outbox: Path | None, author: bytes, timeout_seconds: float = TURN_SECONDS_MIN
) -> AsyncIterator[None]:
    """Hold a lock that makes tasks and programs with the same outbox and key sign one at a time.

    Hold it from choosing a sequence number until the node has the statement. The tasks of one event loop queue
    for it, and never go on without it, because none of them can be suspended while the others run.

    Raises:
        RefusedError: the tasks ahead of this one did not finish within `timeout_seconds`.
    """
    turn = _turns.setdefault((asyncio.get_running_loop(), outbox, author), asyncio.Lock())
    try:
        async with asyncio.timeout(max(timeout_seconds, TURN_SECONDS_MIN)):
            await turn.acquire()
    except TimeoutError as error:
        raise RefusedError(
            "nothing more was signed, because other tasks are still waiting for the node to accept this key's statements",
            advice="try again later",
        ) from error
    with ExitStack() as stack:
        stack.callback(turn.release)
        for _ in range(LOCK_POLLS_MAX):
            if outbox is None or _try_lock(stack, _lock_path(outbox, author)):
                break
            await asyncio.sleep(LOCK_POLL_SECONDS)
        yield


def _lock_path(outbox: Path, author: bytes) -> Path:
    """Return the path of a key's lock file.

    The file is beside the outbox and not in it, because restoring a backup skips an outbox that already
    exists.
    """
    return shared_outbox(outbox).with_name(f"signing-{author.hex()[:16]}.lock")


def _try_lock(stack: ExitStack, path: Path) -> bool:
    """Try to take the lock, and return False if another program holds it.

    If the data directory is missing or read-only, no lock is taken and the result is True.
    """
    try:
        stack.enter_context(file_lock(path))
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True
