"""Lists the parts of a batch that was split over several statements."""

from __future__ import annotations

from ....consensus.audit.batch_groups import choose_parts
from ..base.chain_snapshot import ChainSnapshot
from ..base.error_responses import batch_not_found
from .blocks import JsonObject


def group_parts(snapshot: ChainSnapshot, batch: bytes) -> tuple[bytes, ...]:
    """Return the ids of all parts in order, given the id of one of them or of the group.

    The result is empty unless all parts are on the chain.
    """
    place = snapshot.chain.place_of(batch)
    if place is None:
        return choose_parts(batch, snapshot.catalogue.members(snapshot.chain, batch))
    header = snapshot.chain.header_at(place)[1].batch
    if header is None:
        return ()
    if header.part_count == 1:
        return (batch,)
    return choose_parts(header.group, snapshot.catalogue.members(snapshot.chain, header.group), batch)


def parts_view(snapshot: ChainSnapshot, batch: bytes) -> JsonObject:
    """Return the JSON for the parts of a batch. Raises `ApiProblem` 404 unless all are on the chain."""
    parts = group_parts(snapshot, batch)
    if not parts:
        raise batch_not_found(batch)
    return {"parts": [part.hex() for part in parts]}
