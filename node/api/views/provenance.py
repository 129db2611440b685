"""Builds the JSON for an image's provenance, which the API calls its "trail".

Each step in making images is a signed statement that refers to earlier steps. This module follows those
references backwards, from a batch of images through the generator model to its training data.
"""

from collections import deque
from typing import Final

from facechain.consensus.audit.combine_registrations import result_of
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import ABSENT, Statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, not_found
from facechain.node.api.base.limits import PROVENANCE_STEPS_MAX
from facechain.node.index.chain_index import Place
from facechain.node.proofs.related_statements import RelatedStatements

from .blocks import JsonObject
from .revocation_status import reasons_view
from .statements import batch_view, stage_view

ORDER: Final = (
    "image-batch",
    StageType.CLUSTERING.label,
    StageType.FILTER.label,
    StageType.GENERATION.label,
    StageType.TRAINING.label,
    StageType.EVALUATION.label,
    StageType.PRIVACY.label,
    StageType.DATASET.label,
)
"""The display order of provenance steps, from the image batch back to the training data."""


def provenance_view(snapshot: ChainSnapshot, start: bytes) -> JsonObject:
    """Return the JSON for the signed steps that led to the image batch or step with the statement id `start`.

    The steps are listed backwards, from the image batch through the model to the training data.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    waiting, measurements = deque([start]), deque[bytes]()
    steps: dict[bytes, JsonObject] = {}
    related = RelatedStatements(snapshot.chain)
    while (waiting or measurements) and len(steps) < PROVENANCE_STEPS_MAX:
        wanted = (waiting or measurements).popleft()
        if wanted in steps:
            continue
        stored = snapshot.chain.statement(wanted)
        if stored is None:
            if wanted == start:
                raise _unknown(start)
            continue
        step, inputs = _step(snapshot, *stored)
        steps[wanted] = step
        waiting.extend(inputs)
        if step["step"] == StageType.TRAINING.label:
            measurements.extend(_measurements_of(related, stored[1]))
    ranked = sorted(steps.values(), key=lambda step: (ORDER.index(step["step"]), step["height"]))
    reasons = snapshot.revocations().of_statement(start)
    return {
        "id": start.hex(),
        "result": result_of(reasons).value,
        "reasons": reasons_view(reasons),
        "steps": ranked,
        "truncated": bool(waiting or measurements) or any(map(related.was_cut, steps)),
    }


def _unknown(start: bytes) -> Exception:
    return not_found(
        STATEMENT_NOT_FOUND,
        f"stage {start.hex()} is not on the chain, or this node has pruned it",
        expected="the id of a confirmed stage or image batch",
        got=start.hex(),
    )


def _step(
    snapshot: ChainSnapshot, place: Place, statement: Statement
) -> tuple[JsonObject, tuple[bytes, ...]]:
    """Return the JSON for one signed step in making images, and the statement ids of the earlier steps it builds on."""
    entry = snapshot.state.stage(statement.id)
    common: JsonObject = {
        "id": statement.id.hex(),
        "kind": statement.kind.label,
        "author": statement.author.hex(),
        "height": place.height,
        "retracted": entry is not None and entry.retracted_height > 0,
    }
    batch = statement.header.batch
    if batch is not None:
        view = batch_view(batch)
        named = tuple(item for item in (batch.clustering, batch.filter, batch.model) if item != ABSENT)
        return {
            **common,
            "step": Kind.IMAGE_BATCH.label,
            "batch": view,
            "inputs": [item.hex() for item in named],
        }, named
    payload = snapshot.text.payload(statement.id, statement.decode_payload())
    if not isinstance(payload, Stage):
        raise _unknown(statement.id)
    return {**common, "step": payload.stage_type.label, **stage_view(payload)}, payload.inputs


def _measurements_of(related: RelatedStatements, model: Statement) -> tuple[bytes, ...]:
    """Return the ids of the statements that evaluate a generator model, such as its image quality or privacy.

    Statements signed by the model's own author come first.
    """
    own, others = related.measurements(model.id, model.author)
    return tuple(statement.id for _, statement in (*own, *others))
