"""Registers images with a node after they were marked as AI-generated. Until then, they wait in a queue on disk.

About once per block, the waiting images with the same model, privacy level and dimensions become one batch. A
batch leaves the queue once it has enough confirmations. Its signed statements then go to the outbox's archive, from
which `submit --resume` brings them back after a restore.

Every step can safely be repeated after a crash. The queue fixes a batch's images before anything is signed.
The same images always get the same folder in the outbox, where batches are kept for signing and sending. A
statement that the node already has is not sent again.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import (
    CheckFailedError,
    ClientError,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.node_requests import REQUEST_SECONDS, NodeBusy, NodeRefused
from facechain.client.submitting.checks.withdrawn_models import ModelWithdrawnError
from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE
from facechain.client.submitting.outbox.archive import archive_marked
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.statement_signing import check_network
from facechain.client.submitting.outbox.store import Outbox, shared_outbox
from facechain.client.submitting.removals.pending_erasures import PendingErasures
from facechain.client.submitting.submitter import Submitter
from facechain.client.submitting.upkeep.lost_batches import batch_height, reopen_lost
from facechain.client.submitting.uploads.pieces import image_in_pieces
from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.withhold_or_erase_requests import Erasure, Publication

from .advance_signing import AdvanceSigner, use_advance_signatures
from .already_marked_files import check_resent_files
from .batch_drafts import keep_in_outbox
from .queue import BatchKey, ImageQueue, PendingBatch, delivery_lock
from .queue_move_after_key_rotation import KeyLineage, take_over

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis
    from facechain.media.marks.generator_model import Model


TICK_SECONDS: Final = 0.25
"""Seconds between checks for newly queued images."""
FIRST_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to send queued images, until a node has reported the time between blocks."""
REPORT_SECONDS: Final = 600.0
"""The interval at which a persistent delivery failure is logged."""
ALARM_SECONDS: Final = 60.0
"""Seconds between repeats of the logged error that images cannot be registered until somebody acts."""
ADVANCE_SECONDS: Final = 5.0
"""How many seconds a call of `mark` may spend on signing the queued registrations before it returns its image."""
REFERENCES_BYTES: Final = 4 * 2**20
"""Bytes of thumbnails that are uploaded in one request.

Thumbnails stand in for images that their author does not publish. A published image is uploaded whole, in a
request of its own.
"""

_log: Final = logging.getLogger("facechain.marking")


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueKey:
    """The signing key under which queued images are registered. The private key is loaded only when it is needed."""

    public: bytes
    network_id: bytes | None
    """The id of the network that the node must be on. None accepts any network."""
    open: Callable[[], LedgerKey]
    """A function that returns the private signing key, or raises UsageError if it is not available."""
    store_references: Callable[[Mapping[bytes, bytes]], Awaitable[object]] | None = None
    """A function that stores thumbnails of unpublished images on the node, given as {file hash: thumbnail}.

    If this is None, the thumbnails are uploaded through the API instead, which needs the private signing key.
    """


class QueueSender:
    """Registers images with a node in the background, after they were marked as AI-generated.

    The images wait in a queue on disk, one for each signing key. Several processes may share the queue. A
    file lock lets only one of them send at a time, so that the key's statements are signed in order.
    """

    def __init__(
        self,
        queue: ImageQueue,
        api: NodeApi,
        key: QueueKey,
        *,
        confirmations: int,
        sign_in_advance: bool = False,
    ) -> None:
        """Prepare to register the images in `queue`. They stay there until they have `confirmations` confirmations."""
        self._queue = queue
        self._api = api
        self._key = key
        self._confirmations = confirmations
        self._signs_in_advance = sign_in_advance
        self._signing = asyncio.Lock()
        self._erasures = PendingErasures(queue.folder)
        self._genesis: Genesis | None = None
        self._reported_at: float | None = None
        self._warned: set[str] = set()
        self._withdrawn: dict[BatchKey, ModelWithdrawnError | None] = {}
        self.lineage = KeyLineage(queue.folder, api, key.public)
        self.problem: Exception | None = None
        """The error from the last attempt to send the queued images to the node; None if that attempt succeeded."""

    @property
    def missing_role(self) -> str | None:
        """A message with advice if the node refused the last registration because the signing key is not authorised.

        None if the last attempt succeeded, or failed for another reason.
        """
        if isinstance(self.problem, NodeRefused) and self.problem.code == NO_ROLE:
            return (
                f"the key is not allowed to register images; {self.problem.advice or 'ask an administrator'}"
            )
        return None

    def withdrawal_of(self, model: Model) -> str | None:
        """Return why queued images of `model` are not registered, if its stage was withdrawn at the last attempt."""
        errors = (error for kind, error in self._withdrawn.items() if kind.model == model)
        return next((error.message for error in errors if error is not None), None)

    @property
    def _obstacle(self) -> str | None:
        """Why images are not registered, with advice, if waiting alone will not help."""
        errors = (str(error) for error in self._withdrawn.values() if error is not None)
        return self.missing_role or next(errors, None)

    @property
    def _interval_ms(self) -> int | None:
        return None if self._genesis is None else self._genesis.params.spacing_ms

    async def run(self, *, until_empty: bool = False) -> None:
        """Send queued images to the node until cancelled or, if asked, until none is left. Retry after any error.

        The queue is sent about once per block. It is sent earlier if an image has already waited for the time
        between two blocks.
        """
        clock = asyncio.get_running_loop().time
        next_round = next_takeover = 0.0
        while True:
            await asyncio.sleep(TICK_SECONDS)
            if clock() >= next_takeover:
                next_takeover = clock() + await self._try_takeover()
            try:
                is_due = clock() >= next_round or (
                    self.problem is None and await in_thread(self._is_batch_due)
                )
                if not is_due:
                    continue
                if not await in_thread(self._queue.count):
                    if until_empty:
                        return
                    continue
                await self.deliver(up_to=await in_thread(self._queue.newest) if until_empty else 0)
                self._reported_at = None
            except Exception as error:  # noqa: BLE001 - delivery must be retried after any error
                self.problem = error
                pause = ALARM_SECONDS if self._obstacle else REPORT_SECONDS
                if self._reported_at is None or clock() > self._reported_at + pause:
                    self._reported_at = clock()
                    self.report(str(error))
            next_round = clock() + (
                FIRST_RETRY_SECONDS if self._interval_ms is None else self._interval_ms / 1_000
            )

    async def _try_takeover(self) -> float:
        """Move the queued images of replaced (rotated) signing keys into this queue, logging any failure.

        Return the number of seconds to wait before the next attempt.
        """
        try:
            await self.take_over()
        except UnreachableError:
            pass
        except Exception as error:  # noqa: BLE001 - it is tried again
            _log.warning("Cannot take over the marked images queued for a rotated key: %s", error)
            return REPORT_SECONDS
        return FIRST_RETRY_SECONDS

    def report(self, reason: str) -> None:
        """Log why the queued images could not be registered.

        An unauthorised signing key or a withdrawn model is logged as an error, and any other `reason` as a warning.
        """
        if obstacle := self._obstacle:
            _log.error(
                "Marked images are NOT being registered: %s. The images remain queued in %s",
                obstacle,
                self._queue.folder,
            )
        else:
            _log.warning(
                "Marked images remain queued in %s and will be sent later: %s", self._queue.folder, reason
            )

    async def take_over(self) -> None:
        """Move into this queue the images that are still queued for older keys, which its signing key has replaced."""
        if await in_thread(self.lineage.may_inherit):
            await self.lineage.learn()
            if len(self.lineage.keys) > 1:
                async with delivery_lock(self._queue.folder):
                    await take_over(self._queue, self.lineage)

    async def sign_in_advance(self) -> None:
        """Sign and save the registrations of all unsent images now, so that they can later be sent without the key.

        This does nothing unless the constructor's option `sign_in_advance` is set. A failure is only logged.
        """
        if not self._signs_in_advance:
            return
        try:
            async with asyncio.timeout(ADVANCE_SECONDS), self._signing:
                signer = AdvanceSigner(self._queue, self._api, self._key.open(), await self._network())
                await signer.sign()
                self._withdrawn |= signer.withdrawn
        except (ReportedError, OSError) as error:
            reason = str(error) or "the node did not respond in time"
            _log.warning("The registrations of marked images could not be signed in advance: %s", reason)

    async def _network(self) -> Genesis:
        if self._genesis is None:
            await check_network(self._api, self._key.network_id)
            self._genesis = await self._api.genesis()
        return self._genesis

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
        async with delivery_lock(self._queue.folder):
            try:
                least = await self._round(up_to)
            except ClientError as error:
                self.problem = error
                raise
        self.problem = None
        return least

    async def _round(self, up_to: int) -> int | None:
        await check_network(self._api, self._key.network_id)
        async with self._signing:
            delivered, refused = await self._register(up_to)
        await self.sign_in_advance()  # this round may have used the sequence numbers of the saved statements
        await self._complete(delivered)
        if refused:
            raise refused[0]
        least = min(
            [self._confirmations, *(count for batch, count in delivered.items() if batch.id <= up_to)]
        )
        oldest = await in_thread(self._queue.oldest_ungathered)
        return None if oldest is not None and oldest[0] <= up_to else least

    async def _register(self, up_to: int) -> tuple[dict[PendingBatch, int], list[ClientError]]:
        """Send the node the batches of queued images that have waited long enough.

        Return {batch: number of confirmations} for the batches that the node has, and the errors with which
        it refused others.
        """
        interval_ms = (await self._network()).params.spacing_ms
        await check_resent_files(self._queue, self._api, self.lineage)
        if up_to or await in_thread(self._is_batch_due):
            await in_thread(use_advance_signatures, self._queue, self._key.public)
        batches = await in_thread(self._queue.gather, age_ms=interval_ms, now_ms=now_ms(), up_to=up_to)
        delivered: dict[PendingBatch, int] = {}
        refused: dict[BatchKey, ClientError] = {}
        for batch in batches:
            if batch.kind in refused and not batch.statements:
                continue
            try:
                delivered[batch] = await self._deliver(batch)
            except (RefusedError, UsageError) as error:
                refused[batch.kind] = error
        self._withdrawn = {
            kind: error for kind, error in refused.items() if isinstance(error, ModelWithdrawnError)
        }
        return delivered, list(refused.values())

    async def _deliver(self, batch: PendingBatch) -> int:
        """Send a batch of images to the node, unless the node has it, and return the batch's number of confirmations.

        If the user has erased any of the images meanwhile, the requests to erase them are sent too. The
        result is then the lowest number of confirmations among the batch and those requests.
        """
        confirmations = await self._confirmations_of(batch)
        if confirmations is None:
            submitter = Submitter(
                # The next round is the retry, but a busy node still gets the usual time to answer.
                client=self._api.persistent_for(REQUEST_SECONDS).persistent_for(0),
                outbox=Outbox(self._queue.folder),
                open_key=self._key.open,
                timeout_seconds=0,
                lineage=self.lineage.keys,
            )
            saved = await in_thread(keep_in_outbox, self._queue, batch, self._key.public)
            receipt = await submitter.deliver(saved, wait=0)
            places = [(part.id, record) for part in receipt.parts for record in range(part.images)]
            await in_thread(self._queue.keep_places, batch, places)
            confirmations = receipt.confirmations
            for warning in set(receipt.warnings) - self._warned:
                _log.warning("Marked images are registered, but %s", warning)
            self._warned.update(receipt.warnings)
        for digest, request in await in_thread(self._erased, batch):
            status = await self._erasures.send(self._api, self._key.open, digest, request)
            confirmations = min(confirmations, status.confirmations)
        return confirmations

    def _erased(self, batch: PendingBatch) -> list[tuple[bytes, Erasure]]:
        """Return the file hash and the erasure request of each image in a sent batch that the user has erased."""
        query = "SELECT file_hash, statement, record FROM images WHERE file_hash = ? AND batch = ?"
        digests = self._erasures.hashes()
        with self._queue.transaction(writes=False) as db:
            rows = [row for digest in digests for row in db.execute(query, (digest, batch.id))]
        return [(digest, Erasure(batch=statement, record=record)) for digest, statement, record in rows]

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
                await self._archive(batch)
        if busy is not None:
            raise busy

    async def _confirmations_of(self, batch: PendingBatch) -> int | None:
        """Return the lowest confirmation count among a batch's statements; None if the node lacks any of them."""
        found = [await status_if_held(self._api, statement) for statement in batch.statements]
        return min((status.confirmations for status in found if status), default=None) if all(found) else None

    async def _archive(self, batch: PendingBatch) -> None:
        # The search for lost batches stops at the newest one that the node has, so this one must not hide them.
        with suppress(RefusedError, CheckFailedError):  # a locked or damaged entry must not stop the queue
            await reopen_lost(self._api, Outbox(shared_outbox(self._queue.folder)))
        await in_thread(self._forget, batch, await batch_height(self._api, batch.statements) or None)

    def _forget(self, batch: PendingBatch, height: int | None) -> None:
        erased, saved = self._erased(batch), keep_in_outbox(self._queue, batch, self._key.public)
        archive_marked(saved, height)  # first, or a crash would leave it behind
        self._queue.remove(batch)
        for digest, _ in erased:
            self._erasures.remove(digest)

    async def _upload(self, batch: PendingBatch) -> ClientError | None:
        """Upload a batch's image files to the node, or only their thumbnails if the files are not to be published.

        If the node refuses a file, return that error instead of raising it, so that registrations continue.
        """
        refusal, after = None, 0
        is_published = batch.kind.publication is Publication.PUBLISHED
        size_bytes = 1 if is_published else REFERENCES_BYTES
        while files := await in_thread(self._queue.files_of, batch, after=after, size_bytes=size_bytes):
            after, erased = files[-1][0], await in_thread(self._erasures.hashes)
            contents = {digest: content for _, digest, content in files if digest not in erased}
            if not contents:
                continue
            try:
                if is_published:
                    await image_in_pieces(self._api, *contents.popitem())
                elif self._key.store_references is None:
                    await self._api.put_references(self._key.open(), contents)
                else:
                    await self._key.store_references(contents)
            except (RefusedError, NotFoundError) as error:
                refusal = error
            else:
                await in_thread(self._queue.remove_files, [image for image, _, _ in files])
        return refusal


def now_ms() -> int:
    """Return Unix time in milliseconds, which is comparable across processes."""
    return time.time_ns() // 1_000_000
