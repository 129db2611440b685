"""Refuses to register images under a model or training data that was withdrawn.

The outbox remembers the stages that a key has signed, and later batches name them again. If such a stage is
withdrawn, every image that names it is withdrawn too, as soon as it is registered. A new stage for the same weights or
data would get past the withdrawal, so it is refused too. The check guards against the author's mistake, and therefore
does not verify the node's answers.

A stage with a new name is a new statement, which a withdrawal of the earlier one does not cover. `earlier_stages`
matches the two by the hash of the data or of the weights.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.store import Draft, Outbox, drop_command
from facechain.client.submitting.upkeep.lost_batches import BatchWithdrawn
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.base.steps import Command, Step, joined
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.media.dataset.local_names import NAME_KIND
from facechain.media.dataset.stage_records import StageRecord, is_statement_id

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

_CAUSES: Final = frozenset({Cause.MODEL_WITHDRAWN, Cause.DATA_WITHDRAWN})
STAGE_NAMES: Final = {StageType.TRAINING.label: "the model", StageType.DATASET.label: "the training data"}
PAGE_STAGES: Final = 100


class ModelWithdrawnError(BatchWithdrawn):
    """Images are not registered, because their model or its training data was withdrawn."""


def named_stages(draft: Draft) -> list[str]:
    """Return the labels or ids of the stages that the headers of a batch's parts name."""
    named = (
        *(model or draft.model for _, model in draft.models or ((0, None),)),
        draft.clustering,
        draft.filter,
    )
    return [name for name in named if name is not None]


def known_stages(
    outbox: Outbox, network: bytes, author: bytes, stages: Sequence[StageRecord]
) -> dict[str, bytes]:
    """Return by label the ids of those `stages` that `author` has submitted before, and would not sign again."""
    ids: dict[str, bytes] = {}
    for stage in stages:
        with suppress(KeyError):  # it builds on a stage that is new
            if known := outbox.stage_id(network, author, stage.payload(ids).encode()):
                ids[stage.label] = known
    return ids


async def withdrawn_twins(
    client: NodeApi, outbox: Outbox, author: bytes, stages: Sequence[StageRecord]
) -> list[Fields]:
    """Return the withdrawn stages of `author` and its predecessors that cover the weights or the data of `stages`.

    Their names do not matter. A stage that the author has dropped from the outbox is left out, since that is the way
    to register it afresh.
    """
    if not any(map(_has_known_hash, stages)):
        return []
    found: list[Fields] = []
    for twin in await earlier_stages(client, [author, *await predecessors(client, author)], stages):
        if twin.is_withdrawn and (provenance := await _fetch_provenance(client, twin.id)) is not None:
            found += _withdrawn_steps(provenance)
    found = [step for step in found if not await in_thread(outbox.is_stage_dropped, step.hash("id"))]
    for step in found:
        await in_thread(outbox.note_stage, step.hash("id"))
    return found


async def check_models(
    client: NodeApi,
    stages: Sequence[StageRecord],
    ids: Mapping[str, bytes],
    named: Iterable[str],
    data_dir: Path | None = None,
    *,
    twins: Iterable[Fields] = (),
) -> None:
    """Raise `ModelWithdrawnError` if an audit would report images that name these stages as withdrawn.

    `named` has labels of `stages`, or ids. `ids` gives the id of each of `stages` that would be reused.
    `twins` is the result of `withdrawn_twins`. The advised commands name `data_dir`.
    """
    inputs = {stage.label: stage.inputs for stage in stages}
    waiting, seen = list(named), set[str]()
    withdrawn: dict[bytes, Fields] = {}
    while waiting:
        if (name := waiting.pop()) in seen:
            continue
        seen.add(name)
        known = bytes.fromhex(name) if is_statement_id(name) else ids.get(name)
        if known is None or (provenance := await _fetch_provenance(client, known)) is None:
            waiting += inputs.get(name, ())
        else:
            withdrawn |= {step.hash("id"): step for step in _withdrawn_steps(provenance)}
    same = {step.hash("id"): step for step in twins}
    withdrawn |= same
    own = {*ids.values(), *same}
    if withdrawn:
        reasons = [await _describe(client, step) for step in withdrawn.values()]
        raise ModelWithdrawnError(
            f"{', and '.join(reasons)}; new images would be withdrawn too",
            advice=_advice(list(withdrawn), data_dir, are_own=withdrawn.keys() <= own),
        )


async def check_model_is_valid(
    client: NodeApi, outbox: Outbox, author: bytes, stages: Sequence[StageRecord], model: str
) -> None:
    """Raise `ModelWithdrawnError` if `author` can register no more images of `model`, a label of `stages` or an id."""
    ids = await in_thread(known_stages, outbox, (await client.status()).network_id, author, stages)
    twins = await withdrawn_twins(client, outbox, author, stages)
    await check_models(client, stages, ids, [model], outbox.data_dir, twins=twins)


async def check_planned_model(
    client: NodeApi, outbox: Outbox, author: bytes, stages: Sequence[StageRecord], model: str | None
) -> None:
    """Raise `ModelWithdrawnError` before a batch is generated, if it would be refused afterwards.

    If the node does not answer, the batch may be made, since it is checked again before it is signed.
    """
    if model is None:
        return
    try:
        await check_model_is_valid(client, outbox, author, stages, model)
    except ModelWithdrawnError:
        raise
    except ClientError:
        return


async def _fetch_provenance(client: NodeApi, stage: bytes) -> Fields | None:
    """Return what the node says about a stage and those that it builds on, or None if it is in no block."""
    try:
        return Fields.of("provenance", await client.get(f"/v1/stages/{stage.hex()}/trail"))
    except NotFoundError:
        return None


def _withdrawn_steps(provenance: Fields) -> list[Fields]:
    """Return the withdrawn models and training data that count against the stage at which `provenance` starts."""
    if provenance.is_null("reasons") or not any(
        item.text("cause") in _CAUSES for item in provenance.objects("reasons")
    ):
        return []
    steps = provenance.objects("steps")
    # An anonymised photograph names the batch of its stand-ins, but audits do not follow that input.
    if any(
        step.hash("id") == provenance.hash("id") and step.text("kind") != Kind.STAGE.label for step in steps
    ):
        return []
    return [step for step in steps if step.flag("retracted") and step.text("step") in STAGE_NAMES]


async def _describe(client: NodeApi, step: Fields) -> str:
    """Say which stage was withdrawn, by whom and why. A stage's own withdrawal is the first of its reasons."""
    provenance = await _fetch_provenance(client, step.hash("id"))
    texts = () if provenance is None else (item.text("text") for item in provenance.objects("reasons"))
    how = next(iter(texts), "it was withdrawn")
    return f"{STAGE_NAMES[step.text('step')]} {step.text('name')!r} (stage {step.hash('id').hex()}) cannot be used, because {how}"


def _advice(withdrawn: Sequence[bytes], data_dir: Path | None, *, are_own: bool) -> str:
    listed = " ".join(stage.hex() for stage in withdrawn)
    if not are_own:
        return Step(
            "make the batch again with a different --model-statement or without one, or ask the "
            "administrators to run ",
            Command(f"facechain reinstate {listed}"),
        )
    return Step(
        "use another model, or ask the administrators to reinstate the stage. If the model may still be used, run ",
        joined(" and ", *(drop_command(stage.hex(), data_dir) for stage in withdrawn)),
        " and then try again, which will register the model afresh",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierStage:
    """A registered stage that describes the same data or weights as a new one."""

    id: bytes
    stage_type: StageType
    name: str
    is_renamed: bool
    is_withdrawn: bool

    @property
    def warning(self) -> str:
        return (
            f'this key has already registered {STAGE_NAMES[self.stage_type.label]} as "{self.name}" (stage '
            f"{self.id.hex()}). That name stays public, and a withdrawal must name both that stage and the new one"
        )


async def earlier_stages(
    client: NodeApi, authors: Sequence[bytes], stages: Sequence[StageRecord]
) -> list[EarlierStage]:
    """Return the stages of `authors` that have the same data or weights as one of `stages`."""
    found: list[EarlierStage] = []
    for author, stage in product(authors, filter(_has_known_hash, stages)):
        async for entry, earlier in _with_same_artifact(client, author, stage):
            name, kind = earlier.text("name"), (earlier.content.get("details") or {}).get(NAME_KIND)
            found.append(
                EarlierStage(
                    id=entry.hash("id"),
                    stage_type=stage.stage_type,
                    name=name,
                    is_renamed=(name, kind) != (stage.name, dict(stage.details).get(NAME_KIND)),
                    is_withdrawn=entry.optional_text("result") == Result.WITHDRAWN.value,
                )
            )
    return found


def _has_known_hash(stage: StageRecord) -> bool:
    """Return whether a stage describes weights or training data, and states their hash."""
    return stage.stage_type.label in STAGE_NAMES and stage.artifact != ZERO_HASH


async def _with_same_artifact(
    client: NodeApi, author: bytes, stage: StageRecord
) -> AsyncIterator[tuple[Fields, Fields]]:
    """Yield the list entry and the content of each stage by `author` with the type and the hash of `stage`."""
    query = {"step": stage.stage_type.label, "author": author.hex(), "limit": str(PAGE_STAGES)}
    before: int | None = None
    with suppress(NotFoundError):  # the earliest releases have no such route
        while True:
            position = {} if before is None else {"before": str(before)}
            page = Fields.of("stages", await client.get("/v1/stages", query | position))
            for item in page.objects("stages"):
                content = Fields.of("stage", item.content.get("stage") or {})
                if content.content.get("artifact") == stage.artifact.hex():
                    yield item, content
            following = page.optional_number("next_before")
            if following is None or (before is not None and following >= before):
                return
            before = following
