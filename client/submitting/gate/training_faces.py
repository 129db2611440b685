"""The gate's checks that a batch reveals nothing about the real people on whom its generator was trained."""

from __future__ import annotations

from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.consensus.audit.privacy_claims import UNRELIABLE_COMPARISON, public_data_name
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.withhold_or_erase_requests import Publication

from .refusal import Refusal

if TYPE_CHECKING:
    from facechain.media.dataset.generator_verdict import GeneratorVerdict

    from .candidate import Candidate


def unfiltered_refusal(source: object, verdict: GeneratorVerdict, *, publishes_model: bool) -> Refusal | None:
    """Return the refusal of the public images `source`, or None if the verdict on them allows it."""
    found = []
    if verdict.unfiltered_data:
        found.append(
            (
                (
                    f"the faces of {source} were not compared with all the real faces that their generator, or the one "
                    "it started from, learned without privacy, so they may be copies"
                ),
                (
                    "keep the generator in its run folder, and make a new batch with `produce --reference FACES`, where "
                    "FACES has all of those images"
                ),
            )
        )
    if verdict.is_unreliable:
        found.append(
            (
                f"for {source}, {UNRELIABLE_COMPARISON}",
                (
                    "make a new batch with a --reference that is cropped like the generated faces, for example by "
                    "`facechain crop PHOTOS --out FACES`"
                ),
            )
        )
    if publishes_model and verdict.model_reveals_faces:
        found.append(
            (
                f"with the generator of {source}, anyone could make the faces that a release filter rejects",
                "make a new batch without --publish-model",
            )
        )
    if not found:
        return None
    reasons, steps = zip(*found, strict=True)
    return Refusal(reason="; and ".join(reasons), safer_step="; also ".join(steps))


async def check_unfiltered(batch: Candidate) -> Refusal | None:
    draft = batch.draft
    if draft.publication is Publication.PRIVATE:
        return None
    verdict = await in_thread(lambda: batch.verdict)
    return unfiltered_refusal(draft.source, verdict, publishes_model=draft.published_model is not None)


async def check_measurements(batch: Candidate) -> Refusal | None:
    stages = batch.draft.stages
    measured = [
        stage.label
        for stage in stages
        if stage.stage_type in {StageType.EVALUATION, StageType.PRIVACY}
        or (stage.stage_type is StageType.FILTER and "threshold" in dict(stage.details))
    ]
    if not measured or public_data_name(stages) is None:
        return None
    return Refusal(
        reason=f"the records of {batch.draft.source} have figures that were measured on a private run's real faces "
        f"without noise, which its ε does not cover: {', '.join(measured)}",
        safer_step="make the batch again in a new folder, which leaves them out",
    )
