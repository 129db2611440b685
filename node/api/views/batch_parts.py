"""Finds the parts of a batch that was split over several statements, and the id and title that they share."""

from collections.abc import Iterable

from facechain.consensus.audit.batch_groups import choose_parts
from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found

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


def linked_parts(snapshot: ChainSnapshot, batch: bytes) -> tuple[bytes, ...]:
    """Return the parts that a link to this id means: the whole batch, or one part if the others are not mined.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    if parts := group_parts(snapshot, batch):
        return parts
    place = snapshot.chain.place_of(batch)
    if place is None or snapshot.chain.header_at(place)[1].batch is None:
        raise batch_not_found(batch)
    return (batch,)


def link_id(snapshot: ChainSnapshot, parts: tuple[bytes, ...], header: BatchHeader) -> bytes:
    """Return the id to use in a batch's link.

    A batch of several parts normally uses its group's id. The first part's id is used instead if the batch
    has only one part, or if the group's id resolves to an earlier registration. It is also used if the batch
    records a predecessor, a file list or a model file (see `version_key`).
    """
    if len(parts) == 1 or version_key(stage_details(snapshot, header)):
        return parts[0]
    return header.group if group_parts(snapshot, header.group) == parts else parts[0]


def stage_details(snapshot: ChainSnapshot, header: BatchHeader) -> tuple[tuple[str, str], ...]:
    """Return the details of a batch's clustering stage as they were signed. Their text may be hidden."""
    stored = snapshot.chain.statement(header.clustering)
    return (
        () if stored is None or stored[1].kind is not Kind.STAGE else Stage.decode(stored[1].payload).details
    )


def batch_title(snapshot: ChainSnapshot, header: BatchHeader, parts: Iterable[bytes]) -> str | None:
    """Return the title that is shown for these parts of a batch. `header` is that of the first."""
    return snapshot.text.title(snapshot.catalogue.title(snapshot, header), header, parts)


def parts_view(snapshot: ChainSnapshot, batch: bytes) -> JsonObject:
    """Return the JSON for the parts of a batch. Raises `ApiProblem` 404 unless all are on the chain."""
    parts = group_parts(snapshot, batch)
    if not parts:
        raise batch_not_found(batch)
    return {"parts": [part.hex() for part in parts]}
