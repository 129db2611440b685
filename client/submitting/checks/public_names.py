"""Keeps the names of local files and folders off the chain."""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.submitting.outbox.batch_index import BatchFact, BatchIndex
from facechain.consensus.base.bounded_json import parse_json
from facechain.media.dataset.local_names import neutral_names

if TYPE_CHECKING:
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
            name
            for on, kind, name, details in map(
                parse_json, BatchIndex(outbox).values([stage.artifact], BatchFact.STAGE)
            )
            if (network is None or network.hex() == on)
            and kind == stage.stage_type.label
            and stage.name in {neutral, name}
            and dict(stage.details).keys() <= set(details)
        )
        renamed.append(replace(stage, name=next(earlier, neutral)))  # type: ignore[type-var]
    return tuple(renamed)
