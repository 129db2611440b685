"""Finds out when a statement or an image was withdrawn, for the notice on its page."""

from collections.abc import Iterator
from typing import Any

from facechain.consensus.audit.revocation import WITHDRAWING_STAGES
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.proofs.batch_removals import withdrawing_stages
from facechain.node.proofs.related_statements import RelatedStatements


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
