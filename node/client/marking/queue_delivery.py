"""Registers images with a node after they were marked as AI-generated. Until then, they wait in a queue on disk.

About once per block, the waiting images with the same model, privacy level and dimensions become one batch. A
batch is deleted from the queue once it has enough confirmations.

Every step can safely be repeated after a crash. The queue fixes a batch's images before anything is signed.
The same images always get the same folder in the outbox, where batches are kept for signing and sending. A
statement that the node already has is not sent again.
"""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final, NoReturn

from ....consensus.base.hashing import sha256
from ....consensus.publication import Publication
from ....media.files.locks import file_lock
from ..base.asyncio_bridge import in_thread
from ..base.errors import ClientError, NotFoundError, RefusedError
from ..base.http import NodeBusy
from ..base.responses import Receipt
from ..batch.provenance_stages import MODEL_LABEL, StageDraft, mark_composite, mark_unpublished, model_stage
from ..submitting.outbox import Draft, Outbox, OutboxBatch
from ..submitting.statement_signing import Author
from ..submitting.submitter import Submitter

if TYPE_CHECKING:
    from ..base.low_level_client import NodeApi
    from .queue import BatchKey, ImageQueue, PendingBatch

TICK_SECONDS: Final = 0.25
"""Seconds between checks for newly queued images, and between attempts to get the lock for sending them."""
FIRST_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to send queued images, until a node has reported the time between blocks."""
REPORT_SECONDS: Final = 600.0
"""The interval at which a persistent delivery failure is logged."""
REFERENCES_BYTES: Final = 4 * 2**20
"""Bytes of thumbnails that are uploaded in one request.

Thumbnails stand in for images that their author does not publish. A published image is uploaded whole, in a
request of its own.
"""

_log: Final = logging.getLogger("facechain.marking")


class Courier:
    """Registers images with a node in the background, after they were marked as AI-generated.

    The images wait in a queue on disk, one for each signing key. Several processes may share the queue. A
    file lock lets only one of them send at a time, so that the key's statements are signed in order.
    """

    def __init__(self, queue: ImageQueue, api: NodeApi, author: Author, *, confirmations: int) -> None:
        """Prepare to register the images in `queue`. They stay there until they have `confirmations` confirmations."""
        self._queue = queue
        self._api = api
        self._author = author
        self._confirmations = confirmations
        self._outbox = Outbox(queue.folder)
        self._submitter = Submitter(
            client=api, outbox=self._outbox, open_key=lambda: author.key, timeout_seconds=0
        )
        self._interval_ms: int | None = None
        self._reported_at: float | None = None
        self.problem: Exception | None = None
        """The error of the last delivery attempt; None if it succeeded."""

    async def run(self) -> NoReturn:
        """Send queued images to the node until cancelled, retrying after any error.

        The queue is sent about once per block. It is sent earlier if an image has already waited for the time
        between two blocks.
        """
        clock = asyncio.get_running_loop().time
        next_round = 0.0
        while True:
            await asyncio.sleep(TICK_SECONDS)
            try:
                is_due = clock() >= next_round or (
                    self.problem is None and await in_thread(self._is_batch_due)
                )
                if not is_due or not await in_thread(self._queue.count):
                    continue
                await self.deliver()
                self._reported_at = None
            except Exception as error:  # noqa: BLE001 - delivery must be retried after any error
                self.problem = error
                if self._reported_at is None or clock() > self._reported_at + REPORT_SECONDS:
                    self._reported_at = clock()
                    _log.warning(
                        "Marked images stay in %s and will be sent later: %s", self._queue.folder, error
                    )
            next_round = clock() + (
                FIRST_RETRY_SECONDS if self._interval_ms is None else self._interval_ms / 1_000
            )

    def _is_batch_due(self) -> bool:
        oldest = self._queue.oldest_ungathered()
        return (
            oldest is not None
            and self._interval_ms is not None
            and abs(now_ms() - oldest[1]) >= self._interval_ms
        )

    async def deliver(self, *, up_to: int = 0) -> int | None:
        """Send the node the batches of queued images that are due, and check the confirmations of those sent before.

        Images normally wait in the queue for others to join their batch. Those whose queue id is at most
        `up_to` are sent at once. Return the lowest number of confirmations among those images, or None if one
        of them has not reached the node.

        Raises:
            ClientError: the node is unreachable, or has refused a batch. A refusal does not hold up images of
                another model, privacy level or size.
        """
        with ExitStack() as stack:
            while True:
                try:
                    stack.enter_context(file_lock(self._queue.folder / "delivery.lock"))
                    break
                except BlockingIOError:
                    await asyncio.sleep(TICK_SECONDS)
            try:
                least = await self._round(up_to)
            except ClientError as error:
                self.problem = error
                raise
        self.problem = None
        return least

    async def _round(self, up_to: int) -> int | None:
        await self._author.greet(self._api)
        if self._interval_ms is None:
            self._interval_ms = (await self._api.genesis()).params.spacing_ms
        batches = await in_thread(self._queue.gather, age_ms=self._interval_ms, now_ms=now_ms(), up_to=up_to)
        delivered: dict[PendingBatch, int] = {}
        refused: dict[BatchKey, RefusedError] = {}
        for batch in batches:
            if batch.kind in refused and not batch.statements:
                continue
            try:
                delivered[batch] = await self._deliver(batch)
            except RefusedError as error:
                refused[batch.kind] = error
        await self._complete(delivered)
        if refused:
            raise next(iter(refused.values()))
        least = min(
            [self._confirmations, *(count for batch, count in delivered.items() if batch.id <= up_to)]
        )
        oldest = await in_thread(self._queue.oldest_ungathered)
        return None if oldest is not None and oldest[0] <= up_to else least

    async def _deliver(self, batch: PendingBatch) -> int:
        """Send a batch unless the node already has it, and return its number of confirmations."""
        confirmations = await self._confirmations_of(batch)
        if confirmations is None:
            receipt = await self._submitter.deliver(await in_thread(self._keep, batch), wait=0)
            places = [(part.id, record) for part in receipt.parts for record in range(part.images)]
            await in_thread(self._queue.keep_places, batch, places)
            confirmations = receipt.confirmations
        return confirmations

    async def _complete(self, delivered: dict[PendingBatch, int]) -> None:
        """Upload the files of batches that the node has accepted, and remove confirmed batches from the queue.

        `delivered` maps each batch to its number of confirmations. While the node cannot store images,
        batches whose files are to be published stay queued for a retry.
        """
        busy = None
        for batch, confirmations in delivered.items():
            if busy is not None and batch.kind.publication is Publication.PUBLISHED:
                continue
            try:
                refusal = await self._upload(batch)
            except NodeBusy as error:
                if batch.kind.publication is not Publication.PUBLISHED:
                    raise
                busy = error
                continue
            if confirmations >= self._confirmations:
                if refusal is not None:
                    _log.warning(
                        "Marked images are registered, but the node refused their files: %s", refusal
                    )
                await in_thread(self._forget, batch)
        if busy is not None:
            raise busy

    async def _confirmations_of(self, batch: PendingBatch) -> int | None:
        """Return the lowest confirmation count among a batch's statements; None if the node lacks any of them."""
        try:
            found = [await self._api.statement(statement) for statement in batch.statements]
        except NotFoundError:
            return None
        if any(status.receipt is Receipt.REFUSED for status in found):
            return None
        return min((status.confirmations for status in found), default=None)

    def _keep(self, batch: PendingBatch) -> OutboxBatch:
        """Save a batch of queued images in the outbox, the folder from which batches are signed and sent.

        If the batch is already there, that copy is reused.
        """
        from ....consensus.records import Records
        from ....consensus.statement import seed_commitment

        images = self._queue.images_of(batch)
        records = Records.of(record for record, _ in images)
        publication = batch.kind.publication
        public = publication is not Publication.PRIVATE
        stages: tuple[StageDraft, ...] = (model_stage(batch.kind.model),)
        if batch.kind.is_composite:
            stages, _ = mark_composite(stages, MODEL_LABEL)
        draft = Draft(
            author=self._author.key.public,
            network=None,
            key="",
            path="",
            width=batch.size[0],
            height=batch.size[1],
            public=public,
            seed=batch.seed if public else None,
            seed_commitment=seed_commitment(batch.seed),
            micro_batch=0,
            manifest_hash=sha256(records.packed),
            stages=mark_unpublished(stages, MODEL_LABEL)[0]
            if publication is Publication.UNPUBLISHED
            else stages,
            model=MODEL_LABEL,
            clustering=None,
            filter=None,
            wait=0,
            with_objects=False,
        )
        return self._outbox.keep(draft, records, tuple(look for _, look in images))

    def _forget(self, batch: PendingBatch) -> None:
        self._keep(batch).drop()  # first, or a crash would leave an orphaned group
        self._queue.remove(batch)

    async def _upload(self, batch: PendingBatch) -> ClientError | None:
        """Upload a batch's published files or thumbnails.

        If the node refuses one, return that error instead of raising it, so that registrations continue.
        """
        refusal, after = None, 0
        is_published = batch.kind.publication is Publication.PUBLISHED
        size_bytes = 1 if is_published else REFERENCES_BYTES
        while files := await in_thread(self._queue.files_of, batch, after=after, size_bytes=size_bytes):
            after, contents = files[-1][0], {digest: content for _, digest, content in files}
            try:
                if is_published:
                    await self._api.put_object(*contents.popitem())
                else:
                    await self._api.put_references(self._author.key, contents)
            except (RefusedError, NotFoundError) as error:
                refusal = error
            else:
                await in_thread(self._queue.remove_files, [image for image, _, _ in files])
        return refusal


def now_ms() -> int:
    """Return Unix time in milliseconds, which is comparable across processes."""
    return time.time_ns() // 1_000_000
