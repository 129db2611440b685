"""Refuses a produced batch that names the wrong model, would publish a private seed, or is part of another author's set.

These need a node, so `facechain produce` cannot check them while it makes the batch. They guard against the author's
mistakes, and therefore take the node's word.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, UsageError
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.batch_index import generation_of
from facechain.client.submitting.outbox.seed_uses import (
    is_seed_judged_by_gate,
    last_index,
    uses_at_node,
    uses_in_outbox,
)
from facechain.client.submitting.outbox.store import Draft, Outbox, shared_outbox
from facechain.consensus.audit.model_terms import CELEBA_TERMS, image_terms, model_terms
from facechain.consensus.base.steps import Step, StepKind
from facechain.consensus.statement import seed_commitment
from facechain.media.dataset.seed_store import SeedStore, SeedUse
from facechain.system.data_dir import DataDir

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Records


async def check_produced_batch(client: NodeApi, outbox: Outbox, draft: Draft, records: Records) -> None:
    """Make all three checks for a saved batch. Raises `UsageError` if it must not be registered."""
    await check_own_selection(client, draft)
    await check_seed(client, outbox, draft, records, offers_override=True)
    await check_model_statement(client, draft)


def published_seed(draft: Draft) -> bytes | None:
    """Return the seed that the batch would publish, if its images were generated from it."""
    if draft.seed is None or generation_of(draft).get("seed_commitment") != seed_commitment(draft.seed).hex():
        return None
    return None if is_seed_judged_by_gate(draft) else draft.seed


async def check_own_selection(client: NodeApi, draft: Draft) -> None:
    author = draft.selected_author or draft.author.hex()
    if author != draft.author.hex() and author not in map(
        bytes.hex, await predecessors(client, draft.author)
    ):
        raise UsageError(
            f"{draft.path} was selected from a set that another key registered ({author})",
            advice=Step("sign it with that key or its successor, by passing --key", kind=StepKind.REPEATS),
        )


async def check_model_statement(client: NodeApi, draft: Draft) -> None:
    if not (generation := generation_of(draft)) or draft.model is None or not draft.has_earlier_model:
        return
    stage = None
    with suppress(NotFoundError):  # the node itself refuses a batch that names an unknown stage
        stage = (await client.statement(bytes.fromhex(draft.model))).content.get("payload")
    if not isinstance(stage, dict) or "artifact" not in stage:
        return
    named = f"--model-statement refers to the model {stage.get('name')!r}"
    weights, used = stage["artifact"], generation.get("checkpoint_sha256")
    if weights and used and weights != used:
        raise UsageError(
            f"{named}, but these images were made by a different generator (SHA-256 {used}, not {weights})",
            advice=Step(
                "produce the batch again, either with that model's --generator or without --model-statement",
                kind=StepKind.REPEATS,
            ),
        )
    if draft.published_model is not None and not weights:
        raise UsageError(
            f"{named}, which does not record a hash of its weights, so nobody could check the published model",
            advice=Step(
                "produce the batch again without --model-statement, or without --publish-model",
                kind=StepKind.REPEATS,
            ),
        )
    binding, stated = image_terms(None, generation), model_terms(weights, stage.get("details", {}))
    if (binding or "").startswith(CELEBA_TERMS) and not (stated or "").startswith(CELEBA_TERMS):
        raise UsageError(
            f"{named}, which does not include the terms that apply to these images: {CELEBA_TERMS}",
            advice=Step("produce the batch again without --model-statement", kind=StepKind.REPEATS),
        )


async def check_seed(
    client: NodeApi | None, outbox: Outbox, draft: Draft, records: Records, *, offers_override: bool
) -> None:
    """Refuse to publish the seed of a private batch. Without a `client`, only the data directory is asked."""
    if (seed := published_seed(draft)) is not None:
        at_node = [] if client is None else await uses_at_node(client, seed_commitment(seed))
        await in_thread(_check_seed, outbox, draft, seed, records, at_node, offers_override=offers_override)


def _check_seed(
    outbox: Outbox,
    draft: Draft,
    seed: bytes,
    records: Records,
    at_node: list[SeedUse],
    *,
    offers_override: bool,
) -> None:
    submitted = at_node + uses_in_outbox(outbox, seed_commitment(seed), draft.network)
    seeds = SeedStore(folder=DataDir(root=shared_outbox(outbox.root).parent).seeds)
    batch = SeedUse.of(generation_of(draft), last_index(records), public=True)
    revealed = seeds.revealed_by(batch, seed, submitted)
    if not revealed:
        return
    override = seeds.offer_override(batch, seed, revealed) if offers_override else ""
    raise UsageError(
        f"{draft.path} would publish the seed of a private batch, allowing anyone to generate its images",
        advice=Step(
            "submit the batch with --private, and do not share its batch.json, which contains the seed",
            override,
            kind=StepKind.REPEATS,
        ),
    )
