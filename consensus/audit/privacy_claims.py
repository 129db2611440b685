"""Decides whether the differential privacy ε stated in a training or privacy stage can be relied on.

Earlier releases trained in a way that did not establish the stated ε. Producers now add a marker to the
stage's details, which audits, the explorer and the privacy report read. Like ε itself, the marker is only the
author's claim.
"""

from collections.abc import Mapping
from typing import Final

DRAWS: Final = "dp_draws"
"""Key of the stage detail that says how random flips, shifts and labels were drawn for the training images."""

PER_RECORD: Final = "per record"
BY_POSITION: Final = "by position in the batch"
"""The drawing method of releases 7d22a30 and a9bab1c, which breaks the ε bound. Their stages omit `DRAWS`."""

NOT_COVERED: Final = "dp_not_covered"
"""Key of the stage detail that lists what the differential privacy guarantee does not cover."""

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)


def epsilon_warning(details: Mapping[str, str]) -> str | None:
    """Return a warning if the ε in a stage's details is unreliable, or None if it is sound or not stated."""
    return NOT_ESTABLISHED if "dp_epsilon" in details and details.get(DRAWS) != PER_RECORD else None
