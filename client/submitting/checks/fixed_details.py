"""Refuses to change the title, the terms of use or the model of registered images, because a registration is immutable.

It also finds the name of the author to show with a title.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError, UsageError
from facechain.client.submitting.lookups.batch_parts import stage_details
from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL
from facechain.consensus.audit.model_terms import TERMS
from facechain.media.dataset.title import TITLE_STAGE_NAME, title_in

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft, OutboxBatch
    from facechain.client.submitting.request import SubmitRequest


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


def check_saved_details(saved: OutboxBatch, draft: Draft, request: SubmitRequest) -> None:
    """Refuse the terms, the title or the model of a request, if the batch is already saved with others."""
    earlier = saved.draft()
    if request.terms and earlier.terms != draft.terms:
        raise _terms_are_fixed(draft)
    if request.title is not None:
        check_same_title(draft, earlier.title)
    if states_other_model(request, draft, earlier):
        raise UsageError(
            f"the images of {draft.source} were already submitted with a different model or without one",
            advice="a registration cannot be changed; leave out --model to get the existing receipt",
        )


def states_other_model(request: SubmitRequest, draft: Draft, earlier: Draft) -> bool:
    return request.model is not None and not _models(draft) <= _models(earlier)


def _models(draft: Draft) -> set[tuple[object, ...]]:
    """Return a summary of how a batch's images were made, to check that two submissions name the same model.

    The flag for partly AI-generated images is left out, because some stored batches lack it.
    """
    return {
        (
            stage.name,
            stage.artifact,
            frozenset(item for item in stage.details if item[0] != TERMS) - {COMPOSITE_DETAIL},
        )
        for stage in draft.stages
        if stage.name != TITLE_STAGE_NAME
    }


def _terms_are_fixed(draft: Draft) -> UsageError:
    return UsageError(
        f"the images of {draft.source} were already submitted with different terms or without any",
        advice="leave out --terms to get the existing receipt, or publish a new version with --replaces",
    )


async def check_registered_terms(client: NodeApi, draft: Draft, part: bytes) -> None:
    """Raise UsageError if the node shows other terms for `part`. A pruned statement shows nothing."""
    if not isinstance(header := (await client.statement(part)).content.get("batch"), dict):
        return
    stated = (TERMS, dict(await stage_details(client, header, "model")).get(TERMS))
    if not any(stated in own.details for own in draft.stages):
        raise _terms_are_fixed(draft)
