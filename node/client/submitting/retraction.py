"""The checks before a batch, one image of it, or a stage is withdrawn."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ....consensus.base.errors import DecodeError
from ....consensus.payloads import Retract
from ..base.errors import RefusedError, UsageError

if TYPE_CHECKING:
    from ..base.api import NodeApi
    from .outbox import Outbox


async def draft_retraction(
    client: NodeApi, outbox: Outbox, target: bytes, *, record: int | None, reason: str
) -> Retract:
    """Return the payload that withdraws `target`, or image number `record` of it.

    Raises:
        UsageError: the reason is not allowed, the target is a group of batches, or it has no such image.
        NotFoundError: the node does not know the target.
        RefusedError: the target is not in a block yet.
    """
    try:
        Retract.decode(Retract(target=target, record=None, reason=reason).encode())
    except DecodeError as error:
        raise UsageError("option --reason", expected=error.expected, got=error.got) from error
    if parts := outbox.parts_of(target):
        advice = f"retract each of its parts: {', '.join(part.hex() for part in parts)}"
        raise UsageError("TARGET", expected="a batch or stage", got="a group", advice=advice)
    found = await client.statement(target)
    if found.height is None:
        raise RefusedError("target", expected="a statement in a block", got=found.receipt.value)
    # The rules do not check whether the record is there, and a retraction of none would help nobody.
    if record is not None:
        count = await client.record_count(target)
        if record not in range(count):
            expected = f"0 to {count - 1}" if count else "none: the target is no batch"
            raise UsageError("option --record", expected=expected, got=str(record))
    return Retract(target=target, record=record, reason=reason)
