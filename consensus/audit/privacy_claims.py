"""Decides whether the differential privacy bound ε that an author states for a model can be relied on.

Earlier releases made training's random choices in a way that did not establish the stated ε. The provenance
statement that gives ε therefore now has a field that says how those choices were made. Audits, the explorer
and the privacy report read that field. Like ε itself, it is only the author's claim.
"""

import re
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final, Protocol

Details = tuple[tuple[str, str], ...]

DRAWS: Final = "dp_draws"
"""Name of the field, in the statement about a model's training, that says how random choices were made.

Training randomly flips and shifts each image, and picks a random target label for the discriminator. The
stated differential privacy bound ε is valid only if these choices were made separately per training image.
"""

PER_RECORD: Final = "per record"
BY_POSITION: Final = "by position in the batch"
"""Describes a flawed way of drawing the random flips, shifts and labels for training images.

Releases 0.1.0 and 0.2.0 of facechain drew them by an image's position in its batch, which breaks the
differential privacy bound ε. Training statements from those releases do not say how they were drawn.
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

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)

REFERENCE: Final = "reference"
"""The key of the filter stage detail that holds a `FilterReference`.

Releases up to 0.8.0 did not record it.
"""
REFERENCE_LACKS: Final = "reference_does_not_cover"
START_DATA: Final = "the data of the model that training started from"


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


class StageLike(Protocol):
    """A provenance stage, signed or not."""

    @property
    def artifact(self) -> bytes: ...

    @property
    def details(self) -> Details: ...


def data_commitment(stages: Iterable[StageLike]) -> bytes | None:
    """Return the salted commitment by which a private run's `stages` name its data, or None for any other run."""
    marked = (stage for stage in stages if (ARTIFACT_KIND, SALTED_COMMITMENT) in stage.details)
    return next((stage.artifact for stage in marked), None)


def public_details(details: Details, commitment: bytes | None) -> Details:
    """Return a stage's details with `commitment` in place of a plain digest. Without a commitment, nothing changes."""
    if commitment is None or not reveals_digest(dict(details), commitment):
        return details
    return tuple((key, commitment.hex() if key == DATA_DIGEST else text) for key, text in details)


def reveals_digest(details: Mapping[str, str], commitment: bytes) -> bool:
    """Return whether an evaluation of a private model has a plain digest of data, as releases up to 0.11.0 wrote it.

    `commitment` is the artifact of the model's data set. Anyone who has all of its images but one could use the
    digest to confirm a guess of the last.
    """
    digest = details.get(DATA_DIGEST, "")
    return re.fullmatch("[0-9a-f]{64}", digest) is not None and digest != commitment.hex()
