"""Refuses a produced batch that names the wrong model, or that would publish the seed of a private batch.

Both need a node, so `facechain produce` cannot check them while it makes the batch. They guard against the author's
mistakes, and therefore take the node's word.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.model_terms import CELEBA_TERMS, image_terms, model_terms
from facechain.consensus.enums_and_permissions import StageType
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import CheckFailedError, NotFoundError, UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.node.client.base.low_level_client import NodeApi

    from .outbox import Draft, Outbox

PROBED_INDICES: Final = 8
"""How many earlier generator indices of a seed are looked up. A batch lacks those that its filter rejected."""


async def check_produced_batch(client: NodeApi, outbox: Outbox, draft: Draft) -> None:
    """Raise `UsageError` if the batch must not be registered. Most batches need no request for this."""
    stages = (dict(stage.details) for stage in draft.stages if stage.stage_type is StageType.GENERATION)
    generation = next(stages, {})
    first = generation.get("first_index", "")
    if draft.seed is not None and draft.micro_batch and first.isdecimal() and int(first):
        on_chain = await _openness_on_chain(client, draft.seed, int(first))
        if True not in on_chain and (on_chain or await in_thread(_has_private_batch, outbox, draft)):
            raise UsageError(
                f"{draft.path} would publish the seed of a private batch, so that anyone could generate its images",
                advice="submit it with --private, and share no copy of its batch.json, which has the seed",
            )
    if generation and draft.model is not None and all(stage.label != draft.model for stage in draft.stages):
        await _check_model(client, draft.model, generation, is_published=draft.published_model is not None)


async def _check_model(
    client: NodeApi, statement: str, generation: Mapping[str, str], *, is_published: bool
) -> None:
    stage = None
    with suppress(NotFoundError):  # the node itself refuses a batch that names an unknown stage
        stage = (await client.statement(bytes.fromhex(statement))).content.get("payload")
    if not isinstance(stage, dict) or "artifact" not in stage:
        return
    named = f"--model-statement names the model {stage.get('name')!r}"
    weights, used = stage["artifact"], generation.get("checkpoint_sha256")
    if weights and used and weights != used:
        raise UsageError(
            f"{named}, but another generator made these images (SHA-256 {used}, not {weights})",
            advice="produce the batch again, with that model's --generator or without --model-statement",
        )
    if is_published and not weights:
        raise UsageError(
            f"{named}, which records no hash of its weights, so nobody could check the published model",
            advice="produce the batch again without --model-statement, or without --publish-model",
        )
    binding, stated = image_terms(None, generation), model_terms(weights, stage.get("details", {}))
    if (binding or "").startswith(CELEBA_TERMS) and not (stated or "").startswith(CELEBA_TERMS):
        raise UsageError(
            f"{named}, which lacks the terms of these images: {CELEBA_TERMS}",
            advice="produce the batch again without --model-statement",
        )


async def _openness_on_chain(client: NodeApi, seed: bytes, first: int) -> set[bool]:
    """Return the flag `public` of the registered batches of this seed that are found before index `first`."""
    from facechain.consensus.statement import seed_commitment
    from facechain.media.watermark.registration_code import watermark_code

    batches: set[bytes] = set()
    for index in {first - 1, *range(0, first, -(-first // PROBED_INDICES))}:
        # Nodes index every batch by its seed's hash, with or without watermarks. Release 0.1.0 lacks the route.
        with suppress(NotFoundError):
            batches |= {
                found.batch for found in await client.watermarked(watermark_code(seed, index)) if found.batch
            }
    headers = [(await client.statement(batch)).content.get("batch") for batch in batches]
    return {
        bool(header.get("public"))
        for header in headers
        if isinstance(header, dict) and header.get("seed_commitment") == seed_commitment(seed).hex()
    }


def _has_private_batch(outbox: Outbox, draft: Draft) -> bool:
    for group in outbox.groups():
        with suppress(CheckFailedError, OSError):
            earlier = group.draft()
            if not earlier.public and earlier.seed_commitment == draft.seed_commitment:
                return True
    return False
