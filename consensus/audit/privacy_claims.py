"""Decides whether the differential privacy ε stated in a training or privacy stage can be relied on.

Earlier releases trained in a way that did not establish the stated ε. Producers now add a marker to the
stage's details, which audits, the explorer and the privacy report read. Like ε itself, the marker is only the
author's claim.
"""

from collections.abc import Mapping
from typing import Final

DRAWS: Final = "dp_draws"
"""Key, in a training statement's details, that says how random flips, shifts and labels were drawn for images."""

PER_RECORD: Final = "per record"
BY_POSITION: Final = "by position in the batch"
"""How releases 7d22a30 and a9bab1c drew random flips, shifts and labels for the training images.

This method breaks the differential privacy bound ε. Statements from those releases omit the `DRAWS` detail.
"""

NOT_COVERED: Final = "dp_not_covered"
"""Key, in a provenance stage's details, that lists what the differential privacy guarantee does not cover."""

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)


def epsilon_warning(details: Mapping[str, str]) -> str | None:
    """Return a warning if the differential privacy ε in a provenance stage's `details` is unreliable.

    Return None if the details state no ε, or declare the training method for which it is valid.
    """
    return NOT_ESTABLISHED if "dp_epsilon" in details and details.get(DRAWS) != PER_RECORD else None
