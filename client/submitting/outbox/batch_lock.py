"""Makes submissions of the same batch take turns, so that the later ones get the first one's registration."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from typing import Final

from facechain.client.base.errors import RefusedError

from .store import BatchBusyError, OutboxBatch

POLL_SECONDS: Final = 0.05
QUIET_SECONDS: Final = 5.0
"""How long a submission waits for its turn before it tells the user why nothing happens."""

pause = asyncio.sleep
"""The sleep function used between attempts, which tests replace."""


class BatchDroppedError(RefusedError):
    """A batch was deleted from the outbox before it could be locked."""


@asynccontextmanager
async def batch_lock(
    batch: OutboxBatch, *, timeout_seconds: float, on_warning: Callable[[str], object]
) -> AsyncIterator[None]:
    """Lock a batch, and wait for up to `timeout_seconds` if another task or process has the lock.

    Raises:
        BatchBusyError: the batch is still locked.
        BatchDroppedError: the batch is no longer in the outbox.
    """
    clock = asyncio.get_running_loop().time
    start, has_warned = clock(), False
    with ExitStack() as stack:
        while True:
            try:
                stack.enter_context(batch.locked())
                break
            except FileNotFoundError as error:
                raise BatchDroppedError(
                    f"batch {batch.path.name} was dropped from the outbox by another process",
                    advice="submit the images again",
                ) from error
            except BatchBusyError as error:
                if clock() - start >= timeout_seconds:
                    raise
                if not has_warned and clock() - start >= QUIET_SECONDS:
                    has_warned = True
                    on_warning(f"{error.message}; waiting for it to finish")
            await pause(POLL_SECONDS)
        yield
