"""Refuses to change the title or the terms of use of registered images, because a registration is immutable.

It also finds the name of the author to show with a title.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, UsageError
from facechain.client.submitting.batch_parts import stage_details
from facechain.consensus.audit.model_terms import TERMS
from facechain.media.dataset.title import title_in

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft, OutboxBatch
    from facechain.client.submitting.receipts import SubmissionReceipt


class TitleFixedError(UsageError):
    """The images are already signed with another title, or with none."""


def check_same_title(draft: Draft, earlier: str | None) -> None:
    """Raise `TitleFixedError` unless a batch has the title with which its images were signed before."""
    if draft.title != earlier:
        how = "without a title" if earlier is None else f"with the title {earlier!r}"
        raise TitleFixedError(
            f"the images of {draft.source} were already submitted {how}, and a registration cannot be changed",
            advice="to get the existing receipt, leave out --title both here and when you produce the batch. To "
            "publish a new version with this title, add --replaces with the existing link",
        )


async def check_registered_title(client: NodeApi, draft: Draft, part: bytes) -> None:
    """Raise `TitleFixedError` if the node shows another title for `part`. A pruned statement shows nothing."""
    header = (await client.statement(part)).content.get("batch")
    if not isinstance(header, dict):
        return
    stage: object = {}
    if isinstance(clustering := header.get("clustering"), str):
        stage = (await client.statement(bytes.fromhex(clustering))).content.get("payload")
    if isinstance(stage, dict):
        check_same_title(draft, title_in(stage.get("details", {}).items()))


async def author_name(client: NodeApi, key: bytes) -> str | None:
    """Return the name that the administrators gave a key, if the node reports one."""
    with suppress(ClientError):
        entries = (await client.roles(None)).entries
        return next((entry.name for entry in entries if entry.key == key and entry.name), None)
    return None


def terms_are_fixed(draft: Draft) -> UsageError:
    """Return the error for a batch that was already submitted with other terms of use, or with none."""
    return UsageError(
        f"the images of {draft.source} were already submitted with different terms or without any",
        advice="leave out --terms to get the existing receipt, or publish a new version with --replaces",
    )


async def check_reused_terms(
    client: NodeApi, batch: OutboxBatch, draft: Draft, receipt: SubmissionReceipt
) -> None:
    """Drop a batch and raise the error if it only repeats a registration from another outbox, with other terms.

    A pruned registration passes, because its terms are unknown.
    """
    if any(batch.path.glob("part-*.statement")) or (part := receipt.parts[0].id) is None:
        return
    if not isinstance(header := (await client.statement(part)).content.get("batch"), dict):
        return
    stated = (TERMS, dict(await stage_details(client, header, "model")).get(TERMS))
    if not any(stated in own.details for own in draft.stages):
        await in_thread(batch.drop)
        raise terms_are_fixed(draft)
