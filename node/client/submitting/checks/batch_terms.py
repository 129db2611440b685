"""Refuses to change the terms of use of registered images, because a registration is immutable."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.consensus.audit.model_terms import TERMS
from facechain.node.client.base.errors import UsageError

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import Draft


def terms_are_fixed(draft: Draft) -> UsageError:
    """Return the error for a batch that was already submitted with other terms of use, or with none."""
    return UsageError(
        f"the images of {draft.source} were already submitted with other terms or with none",
        advice="leave out --terms to get that receipt, or publish a new version with --replaces",
    )


async def has_other_terms(client: NodeApi, draft: Draft, part: bytes) -> bool:
    """Return whether the registered part with this id lacks the draft's terms of use.

    The result is False for a pruned part, whose terms are unknown.
    """
    header = (await client.statement(part)).content.get("batch")
    if not isinstance(header, dict):
        return False
    if not isinstance(model := header.get("model"), str):
        return True
    stage = (await client.statement(bytes.fromhex(model))).content.get("payload") or {}
    stated = (TERMS, stage.get("details", {}).get(TERMS))
    return not any(stated in own.details for own in draft.stages)
