"""Lists, sends and erases the images that wait in a data directory to be registered.

`MarkingClient` queues such images after it has labelled them as AI-generated. These functions work on its
queues without opening that client, for the commands `outbox list`, `submit --resume` and `erase`. They may
run while clients are open.
"""

import asyncio
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.checkpoint_status import MARGIN_BLOCKS
from facechain.client.base.errors import CheckFailedError, UnreachableError
from facechain.client.base.low_level_client import POLL_SECONDS, NodeApi
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.removals.pending_erasures import PendingErasures, WaitingImage
from facechain.consensus.base.steps import Step, StepKind
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.repair_advice import command_in

from .queue import ImageQueue, open_queues, queue_folder, queue_folders
from .queue_delivery import QueueKey, QueueSender

if TYPE_CHECKING:
    from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget


@dataclass(frozen=True, slots=True, kw_only=True)
class Backlog:
    """The number of images that wait in a data directory to be registered under one public key."""

    key: bytes
    unsent: int
    """How many of the queued images no node has received yet. If the local disk is lost, they are never registered."""
    unconfirmed: int
    """How many of the queued images were sent to a node, but are not yet confirmed by enough blocks."""


def backlogs(data_dir: Path) -> list[Backlog]:
    """Return how many images wait in a data directory to be registered, for each signing key that has any."""
    found = []
    for key, queue in open_queues(data_dir):
        images, sent = queue.rows("SELECT count(*), count(statement) FROM images")[0]
        if images:
            found.append(Backlog(key=key, unsent=images - sent, unconfirmed=sent))
    return found


async def describe_lost_images(api: NodeApi, data_dir: Path) -> tuple[str, str] | None:
    """Return a message and advice if the node has lost queued images that were sent, unless it is catching up."""
    query = "SELECT statement, count(*) FROM images WHERE statement IS NOT NULL GROUP BY statement"
    sent = await in_thread(lambda: [row for _, queue in open_queues(data_dir) for row in queue.rows(query)])
    if not sent or (await api.status()).syncing:
        return None
    lost = sum([count for statement, count in sent if await status_if_held(api, statement) is None])
    if not lost:
        return None
    return (
        f"the node is missing {lost:,} of the marked images that were sent from here",
        Step(
            "a running marking client will send them again; otherwise run ",
            command_in(data_dir, "submit", "--resume"),
            kind=StepKind.RESUMES,
        ),
    )


async def deliver_backlog(
    api: NodeApi, data_dir: Path, key: QueueKey, *, wait: int, timeout_seconds: float
) -> None:
    """Register the images that are queued in a data directory for `key`, and wait for `wait` confirmations.

    The images of older keys that `key` has replaced through a key rotation are included.

    Raises:
        ClientError: the node is unreachable or refuses, the key is not available, or the timeout expired.
    """
    folder = queue_folder(data_dir, key.public)
    with closing(await in_thread(ImageQueue.open, folder, issues_numbers=False)) as queue:
        courier = QueueSender(queue, api, key, confirmations=max(wait, MARGIN_BLOCKS))
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout_seconds
        await courier.take_over()
        newest = await in_thread(queue.newest)
        is_waiting = False
        while newest:
            try:
                least = await courier.deliver(up_to=newest)
            except UnreachableError:
                if not is_waiting or clock() + POLL_SECONDS > deadline:  # a wait outlasts a restart
                    raise
                await asyncio.sleep(POLL_SECONDS)
                continue
            if least is not None:
                if least >= wait:
                    return
                is_waiting = True
                if clock() + POLL_SECONDS > deadline:
                    raise CheckFailedError(
                        f"the marked images have only {least} of {wait} confirmations after {timeout_seconds:g} s",
                        advice=Step(
                            "the node still has the registrations; run the same command again to keep waiting",
                            kind=StepKind.REPEATS,
                        ),
                    )
                await asyncio.sleep(POLL_SECONDS)


def forget_stage(outbox: Outbox, statement: bytes) -> bool:
    """Forget a stage in `outbox` and in the queues of all marking clients. Return whether any of them knew it."""
    queues = (Outbox(folder) for _, folder in queue_folders(outbox.root.parent))
    return sum(each.forget_stage(statement) for each in (outbox, *queues)) > 0


def queued_images(outbox: Outbox, target: WithdrawalTarget) -> list[WaitingImage]:
    """Find the image `target` among those that `MarkingClient` has queued for registration, so that it can be erased.

    The queues of all signing keys are searched. They are inside the folder `outbox`.
    """
    found: list[WaitingImage] = []
    for key, folder in queue_folders(outbox.root.parent):
        # Nothing is uploaded from a damaged queue, so it must not prevent an erasure.
        with suppress(OSError), closing(ImageQueue.open(folder, issues_numbers=False)) as queue:
            found += _entries(key, queue, target)
    return found


def _entries(key: bytes, queue: ImageQueue, target: WithdrawalTarget) -> Iterator[WaitingImage]:
    query = "SELECT file_hash, statement, record FROM images WHERE file_hash = ? OR pixel_hash = ?"
    for digest, statement, record in queue.rows(query, (target.digest, target.pixel_hash or target.digest)):
        yield WaitingImage(
            author=key,
            file_hash=digest,
            request=None if statement is None else Erasure(batch=statement, record=record),
            erasures=PendingErasures(queue.folder),
            delete_file=partial(_shred, queue.folder, digest),
        )


def _shred(folder: Path, file_hash: bytes) -> None:
    with closing(ImageQueue.open(folder, issues_numbers=False)) as queue:
        queue.shred(file_hash)
