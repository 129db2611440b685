"""Finds the batch that a submission replaces, and gives the new version its number.

A batch folder and an outbox entry can be written without a node, so they may hold the predecessor's id as the
user gave it. Before anything is signed, that id is replaced by the id of the predecessor's first part. The
node's answers are not verified.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, UnreachableError, UsageError
from facechain.client.base.links import linked_batch_id, read_batch_id, read_link
from facechain.client.base.responses import Fields, Receipt
from facechain.client.base.versions import versions_of
from facechain.client.submitting.lookups.batch_parts import all_parts, stage_details
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.consensus.audit.batch_versions import NUMBER_DETAIL, REPLACES_DETAIL, version_number
from facechain.consensus.base.steps import Command, Step
from facechain.media.dataset.link import BatchLink, is_web_address

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft, Outbox


class UnknownPredecessorError(UsageError):
    """The node does not know the batch that a submission is to replace."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Predecessor:
    """The batch that a submission replaces."""

    first_part: bytes
    author: bytes
    number: int


async def replaced_id(client: NodeApi, outbox: Outbox, given: BatchLink | bytes | str) -> bytes:
    """Return the id of the batch to replace, given its link, its id or a prefix of its id.

    The node that a link names is never contacted.

    Raises:
        UsageError: `given` is neither a link nor an id, the link is for another network, or the node has no
            such batch.
    """
    if isinstance(given, str) and is_web_address(given):
        given = read_link(given)
    batch = given.batch if isinstance(given, BatchLink) else await read_batch_id(client, given)
    with suppress(UnreachableError):  # the batch can still go into the outbox
        if isinstance(given, BatchLink):
            await linked_batch_id(client, given)
        await find_predecessor(client, outbox, batch)
    return batch


async def find_predecessor(client: NodeApi, outbox: Outbox, batch: bytes) -> Predecessor:
    """Look a batch up by the id of its group or of a part. Raises UnknownPredecessorError."""
    parts = await all_parts(client, batch) or await in_thread(outbox.parts_of, batch) or (batch,)
    with suppress(NotFoundError):
        status = await client.statement(parts[0])
        header = status.content.get("batch")
        if (
            isinstance(header, dict)
            and header.get("part_index") == 0
            and status.receipt is not Receipt.REFUSED
        ):
            author = Fields.of("statement", status.content).hash("author")
            number = version_number(await stage_details(client, header, "clustering"))
            return Predecessor(first_part=parts[0], author=author, number=number)
        if header is None:  # it may have been pruned
            found = await versions_of(client, parts[0])
            return Predecessor(
                first_part=parts[0], author=found.hash("author"), number=found.number("version")
            )
    raise UnknownPredecessorError(
        f"the node at {client.api} has no batch {batch.hex()} to replace",
        advice=Step(
            "pass the earlier version's link to --replaces; ", Command("facechain list"), " shows it"
        ),
    )


async def with_predecessor(
    client: NodeApi, outbox: Outbox, draft: Draft, key: bytes
) -> tuple[Draft, tuple[str, ...]]:
    """Add the predecessor's id and the version number to a draft, and return it with any warning.

    There is a warning if `key` is neither the predecessor's author nor that author's successor. The batch
    then does not count as a newer version. Raises UnknownPredecessorError.
    """
    if draft.replaces is None:
        return draft, ()
    found = await find_predecessor(client, outbox, draft.replaces)
    counts = key == found.author or found.author in await predecessors(client, key)
    added = {REPLACES_DETAIL: found.first_part.hex(), NUMBER_DETAIL: str(found.number + 1 if counts else 1)}
    details = tuple(sorted((dict(draft.batch_details) | added).items()))
    stages = tuple(
        replace(stage, details=details) if stage.label == draft.clustering else stage
        for stage in draft.stages
    )
    warning = (
        f"the batch that this one replaces was registered by another key, {found.author.hex()}, so that batch's link will "
        "not point readers to this batch. Only that key or its successor can publish a newer version"
    )
    return replace(draft, stages=stages), () if counts else (warning,)
