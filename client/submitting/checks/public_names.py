"""Keeps the names of local files and folders off the chain."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.outbox.archive import with_archived
from facechain.media.dataset.local_names import neutral_names

if TYPE_CHECKING:
    from facechain.client.batch.provenance_stages import StageDraft
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.media.marks.generator_model import AnyStage


def with_public_names[StageT: AnyStage](
    outbox: Outbox, network: bytes | None, stages: Sequence[StageT], *, is_model_chosen: bool
) -> tuple[StageT, ...]:
    """Return `stages` with neutral names in place of those from local paths.

    A name that the outbox has already put on the chain of `network` stays, so that its stage is not registered twice.
    """
    renamed = []
    for stage, neutral in zip(stages, neutral_names(stages, is_model_chosen=is_model_chosen), strict=True):
        if neutral is None:
            renamed.append(stage)
            continue
        earlier = (
            other.name
            for other in _signed_stages(outbox, network)
            if (other.stage_type, other.artifact) == (stage.stage_type, stage.artifact)
            and stage.name in {neutral, other.name}
            and dict(other.details).keys() >= dict(stage.details).keys()
        )
        renamed.append(replace(stage, name=next(earlier, neutral)))  # type: ignore[type-var]
    return tuple(renamed)


def _signed_stages(outbox: Outbox, network: bytes | None) -> Iterator[StageDraft]:
    for batch in with_archived(outbox):
        with suppress(CheckFailedError, OSError):
            if batch.is_signed and network in {None, (draft := batch.draft()).network}:
                yield from draft.stages
