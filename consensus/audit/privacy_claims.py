"""Decides whether the differential privacy bound ε that an author states for a model can be relied on.

Some registered models had training's random choices made in a way that did not establish the stated ε. The provenance
statement that gives ε therefore has a field that says how those choices were made. Audits, the explorer
and the privacy report read that field. Like ε itself, it is only the author's claim.
"""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, Protocol, Self

Details = tuple[tuple[str, str], ...]

DRAWS: Final = "dp_draws"
"""Name of the field, in the statement about a model's training, that says how random choices were made.

Training randomly flips and shifts each image, and picks a random target label for the discriminator. The
stated differential privacy bound ε is valid only if these choices were made separately per training image.
"""

PER_RECORD: Final = "per record"
BY_POSITION: Final = "by position in the batch"
"""Describes a flawed way of drawing the random flips, shifts and labels for training images.

Some models drew them by an image's position in its batch, which breaks the
differential privacy bound ε. Their training statements do not say how they were drawn.
"""

NOT_COVERED: Final = "dp_not_covered"
"""Name of the field in a provenance statement that lists what its differential privacy guarantee leaves out.

An example is the public data on which the starting generator was trained.
"""

UNNAMED: Final = "unnamed_images"
"""Name of the provenance field that warns that some images in a data set are not labelled with a person.

Its text says how this weakens the reported privacy measurements.
"""

ARTIFACT_KIND: Final = "artifact"
SALTED_COMMITMENT: Final = "salted commitment"
"""The value of the detail `ARTIFACT_KIND` in the stage of a private run's data set."""
DATA_DIGEST: Final = "data_sha256"
"""The detail of an evaluation that names the real faces with which the model was compared."""
WITHHELD: Final = "withheld"
"""Stands in for the digest of a private run's data if no commitment to it is known."""

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
COUNTS: Final = "the counts of images and people"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)

REFERENCE: Final = "reference"
"""The key of the filter stage detail that holds a `FilterReference`.

Some registered stages lack it.
"""
REFERENCE_LACKS: Final = "reference_does_not_cover"
START_DATA: Final = "the data of the model that training started from"
COMPARISON: Final = "comparison"
UNRELIABLE: Final = "unreliable"
"""The value of the detail `COMPARISON` if the real and the generated faces were not found to be framed alike.

A stage without this detail proves nothing about the framing.
"""
UNRELIABLE_COMPARISON: Final = (
    "the comparison with real faces was unreliable: they did not seem to be framed like the generated ones, "
    "so copies may have been missed"
)


class FilterReference(StrEnum):
    """The real faces against which a release filter compared the generated ones."""

    ALL = "all of the training data"
    PART = "a part of the training data"
    OTHER = "other faces"
    UNKNOWN = "unknown"


def compared_with(details: Mapping[str, str]) -> str:
    """Return the phrase that completes "compared with", for the details of a filter stage."""
    gap = f", but not with {START_DATA}" if REFERENCE_LACKS in details else ""
    phrases: dict[str, str] = {
        FilterReference.ALL: f"{FilterReference.ALL}{gap}",
        FilterReference.PART: f"only {FilterReference.PART}",
        FilterReference.OTHER: "other faces, and not with the training data",
    }
    return phrases.get(
        details.get(REFERENCE, ""), "a reference set; whether that is the training data is unknown"
    )


def epsilon_warning(details: Mapping[str, str]) -> str | None:
    """Return a warning if a model's stated differential privacy bound ε cannot be relied on.

    `details` are the key-value fields of the statement that gives ε. The bound counts as reliable only if
    they also declare that random flips, shifts and labels were drawn separately per training image. Return
    None in that case, or if they state no ε.
    """
    return NOT_ESTABLISHED if "dp_epsilon" in details and details.get(DRAWS) != PER_RECORD else None


def stated_epsilon(details: Mapping[str, str]) -> float:
    """Return the ε that a training stage states, for ranking models. Without a usable one, it is infinite."""
    try:
        epsilon = float(details.get("dp_epsilon", ""))
    except ValueError:
        return math.inf
    return epsilon if epsilon >= 0 else math.inf


def stage_warning(details: Mapping[str, str]) -> str | None:
    """Return a warning if a stage with these details promises more privacy than its author could establish."""
    return UNRELIABLE_COMPARISON if details.get(COMPARISON) == UNRELIABLE else epsilon_warning(details)


class StageLike(Protocol):
    """A provenance stage, signed or not."""

    @property
    def artifact(self) -> bytes: ...

    @property
    def details(self) -> Details: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedStage:
    """A `StageLike` that was read from JSON, either from a stage file or from the provenance that a node reports."""

    artifact: bytes
    details: Details

    @classmethod
    def of(cls, content: Mapping[str, Any]) -> Self:
        """Raises KeyError, TypeError or ValueError if `content` describes no stage."""
        details = tuple((str(key), str(text)) for key, text in dict(content["details"]).items())
        artifact = content["artifact"]  # a node reports zeros as null
        return cls(artifact=bytes(32) if artifact is None else bytes.fromhex(artifact), details=details)


def data_commitment(stages: Iterable[StageLike]) -> bytes | None:
    """Return the salted commitment by which a private run's `stages` name its data, or None for any other run."""
    marked = (stage for stage in stages if (ARTIFACT_KIND, SALTED_COMMITMENT) in stage.details)
    return next((stage.artifact for stage in marked), None)


def public_data_name(stages: Sequence[StageLike]) -> str | None:
    """Return what stands in for the digest of the training data if `stages` are a private run's, and otherwise None.

    That is the run's commitment. A checkpoint of an unfinished run has none, and its training stage is the only one
    with steps that does not say `privacy: none`.
    """
    if (commitment := data_commitment(stages)) is not None:
        return commitment.hex()
    trainings = (dict(stage.details) for stage in stages)
    is_private = any(
        {"preset", "steps", "batch"} <= set(each) and each.get("privacy") != "none" for each in trainings
    )
    return WITHHELD if is_private else None


def public_details(details: Details, data_name: str | None) -> Details:
    """Return a stage's details with `data_name`, from `public_data_name`, in place of a plain digest.

    Some stored evaluations of private models contain that digest. Anyone who has all training images but
    one could use it to confirm a guess of the last.
    """
    if data_name is None or not re.fullmatch("[0-9a-f]{64}", dict(details).get(DATA_DIGEST, "")):
        return details
    return tuple((key, data_name if key == DATA_DIGEST else text) for key, text in details)


def reveals_digest(stages: Sequence[StageLike]) -> bool:
    """Return whether `stages` are a private run's, and one of them has the plain digest of its data."""
    data_name = public_data_name(stages)
    return any(public_details(stage.details, data_name) != stage.details for stage in stages)
