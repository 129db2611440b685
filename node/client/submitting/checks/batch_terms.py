"""Refuses to change the terms of use of registered images, because a registration is immutable."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.audit.model_terms import TERMS
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import UsageError
from facechain.node.client.submitting.batch_parts import stage_details

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt
    from facechain.node.client.submitting.outbox.store import Draft, OutboxBatch


def terms_are_fixed(draft: Draft) -> UsageError:
    """Return the error for a batch that was already submitted with other terms of use, or with none."""
    return UsageError(
        f"the images of {draft.source} were already submitted with other terms or with none",
        advice="leave out --terms to get that receipt, or publish a new version with --replaces",
    )


async def check_reused_terms(
    client: NodeApi, group: OutboxBatch, draft: Draft, receipt: SubmissionReceipt
) -> None:
    """Drop a batch and raise the error if it only repeats a registration from another outbox, with other terms.

    A pruned registration passes, because its terms are unknown.
    """
    if any(group.path.glob("part-*.statement")) or (part := receipt.parts[0].id) is None:
        return
    if not isinstance(header := (await client.statement(part)).content.get("batch"), dict):
        return
    stated = (TERMS, dict(await stage_details(client, header, "model")).get(TERMS))
    if not any(stated in own.details for own in draft.stages):
        await in_thread(group.drop)
        raise terms_are_fixed(draft)
