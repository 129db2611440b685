"""Records whether a folder's images, or their generator, could reveal the real people on whom it was trained.

`produce` and `generate` know the generator's run, and write their verdict into `batch.json` or `stage.json`. It is
read when the folder is submitted, and never goes on the chain. An older folder is judged by its stages.

Source: ``docs/formats.md``, section "batch.json".
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final, Self

from facechain.consensus.audit.privacy_claims import REFERENCE, FilterReference, StageLike, public_data_name
from facechain.media.built_in_generators import built_in_generator

from .local_names import FILE_FORMAT

VERDICT_FIELD: Final = "verdict"
UNKNOWN_DATA: Final = "unknown"
FILTER_MEASUREMENTS: Final = frozenset(
    {
        *(
            "threshold",
            "copy_threshold",
            "false_match_rate",
            "true_match_rate",
            "impostor_pairs",
            "genuine_pairs",
        ),
        *("unrelated_real_faces_rejected", "references_without_face", "planted", "planted_rejected"),
    }
)
"""What a release filter measures on real faces. With these figures, someone could confirm a guess at one of the faces."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratorVerdict:
    """What stands in the way of publishing the images of a generator that facechain trained."""

    unfiltered_data: tuple[str, ...] = ()
    """The digest, or `UNKNOWN_DATA`, of each data set that was learned without privacy and that the filter lacked."""
    model_reveals_faces: bool = False
    """Whether the generator's file could reveal real faces, even if these images were filtered."""
    has_few_faces: bool = False

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def of(cls, saved: Mapping[str, Any] | None, stages: Sequence[StageLike]) -> Self:
        """Return the verdict that `to_json` saved. If there is none, or it is malformed, judge by the folder's stages."""
        if not isinstance(saved, Mapping) or not isinstance(saved.get("unfiltered_data"), list | tuple):
            return cls._of_stages(stages)
        return cls(
            unfiltered_data=tuple(map(str, saved["unfiltered_data"])),
            model_reveals_faces=bool(saved.get("model_reveals_faces")),
            has_few_faces=bool(saved.get("has_few_faces")),
        )

    @classmethod
    def _of_stages(cls, stages: Sequence[StageLike]) -> Self:
        described = [(stage.artifact, dict(stage.details)) for stage in stages]
        trainings = [
            each for artifact, each in described if _is_own(each) and not built_in_generator(artifact)
        ]
        if not trainings:
            return cls()
        references = {each[REFERENCE] for _, each in described if REFERENCE in each and "rejected" in each}
        is_private = public_data_name(stages) is not None
        lacks = [UNKNOWN_DATA] if has_unknown_start(trainings[-1]) else []
        if not is_private and FilterReference.ALL not in references:
            data = (artifact.hex() for artifact, each in described if "training_images" in each)
            lacks.append(next(data, UNKNOWN_DATA))
        has_gaps = bool(references - {FilterReference.OTHER})
        return cls(
            unfiltered_data=tuple(lacks), model_reveals_faces=bool(lacks) or has_gaps or not is_private
        )


def has_unknown_start(training: Mapping[str, str]) -> bool:
    """Return whether a training stage's details name starting weights other than those of a built-in generator."""
    starts = (training.get("start_parts") or training.get("start_sha256", "")).split()
    return not all(map(built_in_generator, starts))


def _is_own(details: Mapping[str, str]) -> bool:
    """Return whether these are the details of a generator that `facechain train` made."""
    return {"preset", "steps", "batch"} <= set(details) or details.get(FILE_FORMAT) == "safetensors"
