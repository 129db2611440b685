"""Refuses a produced batch that names the wrong model, or that would publish the seed of a private batch.

Both need a node, so `facechain produce` cannot check them while it makes the batch. They guard against the author's
mistakes, and therefore take the node's word.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.audit.model_terms import CELEBA_TERMS, image_terms, model_terms
from facechain.consensus.statement import seed_commitment
from facechain.media.dataset.batch_file import FILE_BYTES_MAX, parse_batch_file
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.dataset.seed_store import SeedStore, SeedUse
from facechain.media.errors import ExplainedError
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, NotFoundError, UsageError
from facechain.node.settings.data_dir import DataDir

from .outbox import shared_outbox
from .seed_uses import generation_of, last_index, uses_at_node, uses_in_outbox

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.consensus.image_records import Records
    from facechain.node.client.base.low_level_client import NodeApi

    from .outbox import Draft, Outbox


async def check_produced_batch(client: NodeApi, outbox: Outbox, draft: Draft, records: Records) -> None:
    """Raise `UsageError` if the batch must not be registered."""
    generation = generation_of(draft)
    if draft.seed is not None and generation.get("seed_commitment") == seed_commitment(draft.seed).hex():
        await _check_seed(client, outbox, draft, draft.seed, records)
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


async def _check_seed(client: NodeApi, outbox: Outbox, draft: Draft, seed: bytes, records: Records) -> None:
    commitment, last = seed_commitment(seed), last_index(records)
    submitted = await uses_at_node(client, commitment, last + 1)
    submitted += await in_thread(uses_in_outbox, outbox, commitment, draft.network)
    seeds = SeedStore(folder=DataDir(root=shared_outbox(outbox.root).parent).seeds)
    batch = SeedUse.of(generation_of(draft), last, public=True)
    revealed = await in_thread(seeds.revealed_by, batch, seed, submitted)
    if not revealed:
        return
    if not batch.first_person and await in_thread(_has_typed_seed, draft):
        return
    override = await in_thread(seeds.offer_override, batch, seed, revealed)
    raise UsageError(
        f"{draft.path} would publish the seed of a private batch, so that anyone could generate its images",
        advice=f"submit it with --private, and share no copy of its batch.json, which has the seed{override}",
    )


def _has_typed_seed(draft: Draft) -> bool:
    """Return whether the batch's folder says that its seed is one such as 7, which was never a secret."""
    from facechain.node.client.batch.batch_reader import read_produced_file

    with suppress(ExplainedError, ClientError, OSError):
        data = read_produced_file(Path(draft.path), BATCH_FILE, FILE_BYTES_MAX)
        return parse_batch_file(data, BATCH_FILE).content.get("random_seed") is False
    return False
