"""Works out whether and when the images and statements on an explorer page have been withdrawn or disputed.

A page can show many images. Most of them were registered only once, and no other statement refers to them
individually. Such an image has the same status as its batch, so the batch is checked only once.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from facechain.consensus.audit.batch_image_status import status_in_batch
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.revocation import WITHDRAWING_STAGES, Reason
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.batch_summary import SummaryReader
from facechain.node.index.chain_index import RecordPlace
from facechain.node.proofs.batch_cache import CachedBatch
from facechain.node.proofs.batch_removals import withdrawing_stages
from facechain.node.proofs.left_out_images import LeftOut
from facechain.node.proofs.related_statements import RelatedStatements
from facechain.node.proofs.revocation_status import RevocationReader


class ImageStatuses:
    """Checks whether batches and images have been withdrawn or disputed, caching the results for one web page."""

    def __init__(self, snapshot: ChainSnapshot) -> None:
        self._snapshot = snapshot
        self._standings = RevocationReader(snapshot.chain, snapshot.state)
        self._batches: dict[bytes, Result] = {}
        self._opened: dict[bytes, CachedBatch | None] = {}
        self.summaries = SummaryReader(snapshot, None)

    def why_left_out(self, batch: bytes, index: int) -> LeftOut | None:
        """Return why pages and downloads leave out the image at position `index` in a batch, if they do."""
        if self._snapshot.chain.place_of(batch) is None:
            return None
        return self.summaries.of((batch,)).parts[0].why_left_out(index)

    def is_shared(self, pixel_hash: bytes) -> bool:
        """Return whether an image has several registrations."""
        return len(self._snapshot.chain.claims_of_pixels(pixel_hash, limit=2)) > 1

    def of_batch(self, batch: bytes) -> Result:
        """Return a batch's revocation status, such as verified, withdrawn or disputed."""
        if batch not in self._batches:
            opened, chain = self.open(batch), self._snapshot.chain
            header = None if opened is None else opened.batch
            if header is None and (place := chain.place_of(batch)) is not None:
                header = chain.header_at(place)[1].batch
            self._batches[batch] = (
                result_of(self._standings.of_statement(batch))
                if header is None
                else self._standings.result_of_batch(batch, header)
            )
        return self._batches[batch]

    def open(self, batch: bytes) -> CachedBatch | None:
        """Return a decoded batch, or None if it is not on the chain or was pruned. A page decodes each only once."""
        if batch not in self._opened:
            chain = self._snapshot.chain
            place = chain.place_of(batch)
            self._opened[batch] = None if place is None else self._snapshot.batches.open(chain, place)
        return self._opened[batch]

    def of_image(self, batch: bytes, index: int, pixel_hash: bytes) -> Result:
        """Return the status, such as verified or withdrawn, of the image at position `index` in a batch.

        If this node has no registration of the image, as before its batch is mined, it knows of no withdrawal
        or dispute either. The result is then `VERIFIED`.
        """
        opened = self.open(batch)
        chain = self._snapshot.chain
        is_named = opened is None or index in opened.named
        if is_named or self.is_shared(pixel_hash):
            place = chain.place_of(batch)
            if place is not None:
                return self._standings.in_list(RecordPlace(place.height, place.index, index), pixel_hash)
            outcome = self._standings.of_pixels(pixel_hash)
            return Result.VERIFIED if outcome is None else outcome.result
        return self.of_batch(batch)


def current_reasons(
    snapshot: ChainSnapshot, revocations: RevocationReader, batch: bytes, image: tuple[int, bytes] | None
) -> tuple[Reason, ...] | None:
    """Return what speaks against a batch now, or against its `image`, given by its position and its pixel hash.

    An uploaded proof or signed result shows no later withdrawal, so it is compared with this. None means that the
    chain lacks the batch, or the batch has no such position.
    """
    place = snapshot.chain.place_of(batch)
    if place is None or (header := snapshot.chain.header_at(place)[1].batch) is None:
        return None
    if image is not None and not 0 <= image[0] < header.record_count:
        return None
    own = None if image is None else revocations.of_record(RecordPlace(place.height, place.index, image[0]))
    if own is None:
        own = revocations.of_batch(batch, header, measurements=False)
    deciding = None if image is None else revocations.of_pixels(image[1])
    if deciding is not None and status_in_batch(own, deciding.reasons) is not result_of(own):
        return deciding.reasons
    return own


def is_out_of_date(stated: Result, current: Sequence[Reason] | None) -> bool:
    """Return whether the result of `current_reasons` is worse than what an uploaded proof or signed result states."""
    is_open = stated in {Result.VERIFIED, Result.DISPUTED}
    return is_open and result_of(current or ()) not in {Result.VERIFIED, stated}


def withdrawal_view(
    snapshot: ChainSnapshot, statement: bytes, record: int | None = None
) -> dict[str, Any] | None:
    """Return the height and time of the first block that withdrew a batch, a stage, or the image `record` of a batch.

    The withdrawal of its model or training data counts too. Return None if no withdrawal is in force.
    """
    entries = map(snapshot.state.stage, (statement, *_sources(snapshot, statement)))
    heights = [entry.retracted_height for entry in entries if entry is not None and entry.retracted_height]
    if record is not None:
        heights += (
            place.height for place, _ in RelatedStatements(snapshot.chain).retractions(statement, record)
        )
    if not heights:
        return None
    return {"height": min(heights), "time_ms": snapshot.header_at(min(heights)).header.time_ms}


def _sources(snapshot: ChainSnapshot, statement: bytes) -> Iterator[bytes]:
    """Yield the ids of the models and training data that a batch or a stage was made from."""
    chain = snapshot.chain
    if (place := chain.place_of(statement)) is None:
        return
    header = chain.header_at(place)[1]
    if header.batch is not None:
        yield from withdrawing_stages(chain, header.batch)
    elif header.kind is Kind.STAGE and (stage := chain.statement_at(place)) is not None:
        for source in Stage.decode(stage.payload).inputs:
            if (entry := snapshot.state.stage(source)) is not None and entry.stage_type in WITHDRAWING_STAGES:
                yield source
