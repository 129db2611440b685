"""Finds out whether a key has already registered a batch's training data or model under another name.

A stage with a new name is a new statement, which a withdrawal of the earlier one does not cover. The two are matched
by the hash of the data or of the weights. This guards against the author's mistake, so the node's answer is trusted.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import NotFoundError
from facechain.client.base.responses import Fields
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.dataset.local_names import NAME_KIND

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.provenance_stages import StageDraft

STAGE_NAMES: Final = {StageType.TRAINING.label: "the model", StageType.DATASET.label: "the training data"}
PAGE_STAGES: Final = 100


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
    client: NodeApi, authors: Sequence[bytes], stages: Sequence[StageDraft]
) -> list[EarlierStage]:
    """Return the stages of `authors` that have the same data or weights as one of `stages`."""
    found: list[EarlierStage] = []
    for author, stage in product(authors, filter(has_known_hash, stages)):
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


def has_known_hash(stage: StageDraft) -> bool:
    """Return whether a stage describes weights or training data, and states their hash."""
    return stage.stage_type.label in STAGE_NAMES and stage.artifact != ZERO_HASH


async def _with_same_artifact(
    client: NodeApi, author: bytes, stage: StageDraft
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
