"""The gate's checks that a batch reveals nothing about the real people on whom its generator was trained."""

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError
from facechain.client.batch.private_content import MEASUREMENTS
from facechain.consensus.audit.privacy_claims import (
    REFERENCE,
    UNRELIABLE_COMPARISON,
    FilterReference,
    public_data_name,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.file_list import FileList
from facechain.media.files.image_finder import join_names

from .refusal import Refusal

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from facechain.client.submitting.outbox.store import Draft
    from facechain.media.files.generator_verdict import GeneratorVerdict

    from .candidate import Candidate


def unfiltered_refusal(
    source: object,
    verdict: GeneratorVerdict,
    *,
    publishes_model: bool,
    others: Iterable[tuple[str, str]] = (),
) -> Refusal | None:
    """Return the refusal of the public images `source`, or None if the verdict on them allows it.

    `others` are further reasons to refuse, each with its safer step.
    """
    found = list(others)
    if verdict.unfiltered_data:
        found.append(
            (
                (
                    f"the faces of {source} were not compared with all the real faces that their generator, or the one "
                    "it started from, learned without privacy, so they may be copies"
                ),
                (
                    "keep the generator in its run folder, and make a new batch with `produce --reference FACES`, where "
                    "FACES has all of those images. If the run was started from another of your runs, first record where "
                    "that is now, with `facechain train --resume --from PARENT --data DATA --out RUN`"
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
    return Refusal(reason="; and ".join(reasons) + verdict.according_to, safer_step="; also ".join(steps))


async def check_unfiltered(batch: Candidate) -> Refusal | None:
    draft = batch.draft
    if draft.publication is Publication.PRIVATE:
        return None
    verdict = await in_thread(lambda: batch.verdict)
    publishes_model = draft.published_model is not None
    is_private = public_data_name(draft.stages) is not None
    if publishes_model and is_private and await in_thread(_has_left_gaps, batch, _weights_of(draft)):
        verdict = replace(verdict, model_reveals_faces=True)
    others = await in_thread(lambda: list(_other_reasons(batch)))
    return unfiltered_refusal(draft.source, verdict, publishes_model=publishes_model, others=others)


def _other_reasons(batch: Candidate) -> Iterator[tuple[str, str]]:
    """Yield what the verdict on the registered images does not cover, with a safer step for each."""
    if batch.publishes_files and (names := batch.content.unfiltered_attachments):
        yield (
            (
                "these attachments may be copies of the real faces that a generator learned without privacy, or can "
                f"generate such copies: {join_names(names)}"
            ),
            "move those files out of the folder",
        )
    if batch.publishes_files and (names := batch.content.packed_private_generators):
        yield (
            (
                "these private generators are compressed or inside an archive, so facechain could not stop a later "
                f"batch from revealing their training faces: {join_names(names)}"
            ),
            "attach them unpacked",
        )
    attached = {digest.hex() for digest in batch.content.private_generators}
    if batch.publishes_files and attached and _has_left_gaps(batch, attached):
        yield (
            "with the attached generator, anyone could make the faces that a release filter rejected in an earlier batch",
            "move the generator out of the folder",
        )
    draft = batch.draft
    if public_data_name(draft.stages) is not None and _has_gaps(draft) and _is_generator_public(batch):
        yield (
            (
                f"{draft.source} may have been filtered against its private generator's own data, and that generator "
                "is public, so anyone could make the rejected faces"
            ),
            "make a new batch without --reference",
        )


def _has_left_gaps(batch: Candidate, weights: set[str]) -> bool:
    """Return whether an earlier batch of the generator with these hashes has gaps."""
    return any(weights & _weights_of(earlier) and _has_gaps(earlier) for _, earlier in batch.earlier)


def _has_gaps(draft: Draft) -> bool:
    """Return whether a batch may have been filtered against its generator's own data."""
    filters = (dict(stage.details) for stage in draft.stages if stage.stage_type is StageType.FILTER)
    return any("rejected" in each and each.get(REFERENCE) != FilterReference.OTHER for each in filters)


def _is_generator_public(batch: Candidate) -> bool:
    """Return whether a signed batch has this one's generator as its published model, or among its attachments."""
    weights = _weights_of(batch.draft)
    for saved, earlier in batch.earlier:
        if not saved.is_signed:  # it is refused in its turn
            continue
        if earlier.published_model is not None and weights & _weights_of(earlier):
            return True
        with suppress(CheckFailedError, OSError):
            attached = FileList.of(listed).attachments() if (listed := saved.file_list()) else ()
            if any(file.digest.hex() in weights for file in attached):
                return True
    return False


def _weights_of(draft: Draft) -> set[str]:
    """Return in hex the hashes by which a batch's training and generation stages name its generator."""
    trained = {stage.artifact.hex() for stage in draft.stages if stage.stage_type is StageType.TRAINING}
    return trained | {
        value for stage in draft.stages for name, value in stage.details if name == "checkpoint_sha256"
    }


async def check_measurements(batch: Candidate) -> Refusal | None:
    if batch.publishes_files and (names := batch.content.files.get(MEASUREMENTS)):
        return Refusal(
            reason="these attachments have figures that were measured on a private run's real faces without noise, "
            f"which its ε does not cover: {join_names(names)}",
            safer_step="move them out of the folder, together with the evaluations and reports beside them",
        )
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
