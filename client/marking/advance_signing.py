"""Signs the registrations of queued images in advance, so that they can be sent later without the signing key.

A node that labels uploaded images as AI-generated holds the signing key only in memory. It can decrypt that
key only with the API token that a request brings. So before it returns a labelled file, it signs statements
for all images that are still unsent. They replace the previous statements in the queue's database, which are
then never sent. The saved statements are sent when the next block is due, or at the node's next start.

The statements use the key's next sequence numbers. If another program uses those numbers first, the node
refuses the statements, and the images must be signed again.
"""

from itertools import count, groupby
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.batch.provenance_stages import MODEL_LABEL
from facechain.client.submitting.checks.withdrawn_models import (
    ModelWithdrawnError,
    check_models,
    known_stages,
    named_stages,
)
from facechain.client.submitting.outbox.batch_splitting import part_header, split
from facechain.client.submitting.outbox.sequence_numbers import next_sequence, status_if_held
from facechain.client.submitting.outbox.statement_signing import sign_now
from facechain.client.submitting.outbox.store import Draft, Outbox
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.statement import BatchHeader, Statement

from .batch_drafts import draft_of, keep_in_outbox
from .queue import BatchKey, ImageQueue, PendingBatch
from .watermark_counter import RUN_NUMBERS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis
    from facechain.consensus.payloads import AnyPayload

IMAGES_MAX: Final = RUN_NUMBERS
"""Maximum number of queued images whose registrations are signed ahead of being sent.

The signing is repeated for each new image, so without a limit a long queue would slow down every request.
"""

_SAME_BATCH: Final = "batch, kind, seed, number / :run, width, height"


class AdvanceSigner:
    """Signs the registrations of queued images before they are due, so that they can later be sent without the key."""

    def __init__(self, queue: ImageQueue, api: NodeApi, key: LedgerKey, genesis: Genesis) -> None:
        self._queue = queue
        self._api = api
        self._key = key
        self._genesis = genesis
        self.withdrawn: dict[BatchKey, ModelWithdrawnError | None] = {}
        """For each kind of image that `sign` has met, why it signed none of them, or None if it did."""

    async def sign(self) -> None:
        """Sign registrations for all unsent images in the queue, and save them in place of those signed before."""
        check_final_blocks(await self._api.status())
        unsent = await in_thread(self._unsent)
        sequences = count(await next_sequence(self._api, self._key.public))
        stages: dict[bytes, tuple[bytes, Statement | None]] = {}
        rows = []
        for batch, last, images in unsent:
            draft, records, phashes = draft_of(batch, images, self._key.public)
            if batch.kind not in self.withdrawn:
                self.withdrawn[batch.kind] = await self._refusal(draft)
            if self.withdrawn[batch.kind] is not None:
                continue
            (stage,) = (item.payload({}) for item in draft.stages)
            if stage.encode() not in stages:
                stages[stage.encode()] = await self._stage(stage, sequences)
            model, statement = stages[stage.encode()]
            signed = {} if statement is None else {"stage-0000": statement}
            parts = await in_thread(split, draft, records, phashes, self._genesis.params)
            for part in parts:
                header = part_header(draft, parts, part, {MODEL_LABEL: model})
                signed[f"part-{part.index:04d}"] = await self._sign(part.payload, next(sequences), header)
            rows += [(batch.id, last, len(images), slot, item.encode()) for slot, item in signed.items()]
        await in_thread(self._save, rows)

    async def _refusal(self, draft: Draft) -> ModelWithdrawnError | None:
        ids = known_stages(
            Outbox(self._queue.folder), self._genesis.network_id, self._key.public, draft.stages
        )
        try:
            await check_models(self._api, draft.stages, ids, named_stages(draft))
        except ModelWithdrawnError as error:
            return error
        return None

    def _unsent(self) -> list[tuple[PendingBatch, int, list[tuple[Record, bytes]]]]:
        """Group the queued images that are not sent yet into batches, without changing the queue.

        Return (batch, queue id of its last image, its images) for each. An image is given as its record and
        its perceptual hash.
        """
        rows = self._queue.rows(
            f"SELECT {_SAME_BATCH}, id, pixel_hash, file_hash, number, look FROM images "  # noqa: S608 - a constant
            "WHERE statement IS NULL AND ifnull(batch, 1) > 0 ORDER BY id LIMIT :most",
            {"run": RUN_NUMBERS, "most": IMAGES_MAX},
        )
        groups: dict[tuple[object, ...], list[tuple[int, Record, bytes]]] = {}
        batches = {}
        for *same, image, pixels, file, number, phash in rows:
            if tuple(same) not in batches:
                _, kind, seed, _, width, height = same
                batches[tuple(same)] = PendingBatch(
                    id=image, kind=BatchKey.decode(kind), seed=seed, size=(width, height), statements=()
                )
            record = Record(pixel_hash=pixels, file_hash=file, generator_index=number, cluster=NO_CLUSTER)
            groups.setdefault(tuple(same), []).append((image, record, phash))
        return [
            (batches[same], images[-1][0], [(record, phash) for _, record, phash in images])
            for same, images in groups.items()
        ]

    async def _stage(self, stage: AnyPayload, sequences: Iterator[int]) -> tuple[bytes, Statement | None]:
        """Find or sign the statement that describes the model which generated a batch. `stage` is its payload.

        Return (the statement's id, the statement). The second value is None if the node already has the
        statement.
        """
        outbox = Outbox(self._queue.folder)
        known = outbox.stage_id(self._genesis.network_id, self._key.public, stage.encode())
        if known is not None and await status_if_held(self._api, known):
            return known, None
        statement = await self._sign(stage, next(sequences), None)
        return statement.id, statement

    async def _sign(self, payload: AnyPayload, sequence: int, header: BatchHeader | None) -> Statement:
        kind = Kind.STAGE if header is None else Kind.IMAGE_BATCH
        return await sign_now(
            self._key, self._genesis.network_id, kind, payload, sequence=sequence, batch=header
        )

    def _save(self, rows: list[tuple[int, int, int, str, bytes]]) -> None:
        with self._queue.transaction() as db:
            db.execute("DELETE FROM signed_in_advance")
            db.executemany("INSERT INTO signed_in_advance VALUES (?, ?, ?, ?, ?)", rows)


def use_advance_signatures(queue: ImageQueue, author: bytes) -> None:
    """Prepare to send the image registrations that were signed earlier, while the signing key was still in memory.

    The queued images are grouped into the batches for which those statements were signed. The statements are
    then copied to the outbox, the folder from which batches are sent. The caller must hold the queue's
    `delivery_lock`. The call can safely be repeated after a crash.
    """
    rows = queue.rows("SELECT first, last, images, slot, content FROM signed_in_advance")
    for (first, last, images), signed in groupby(rows, key=lambda row: row[:3]):
        batch = queue.gather_range(first, last)
        if batch is not None and len(queue.images_of(batch)) == images:
            saved = keep_in_outbox(queue, batch, author)
            for *_, slot, content in signed:
                saved.keep_statement(slot, Statement.decode(content))
    if rows:
        with queue.transaction() as db:
            db.execute("DELETE FROM signed_in_advance")
