"""Whether the ε that a training or privacy stage states follows from the way its run was trained.

The producer writes the marker; audits, pages and the privacy report read it. Like the ε itself, it is the author's word.
"""

from collections.abc import Mapping
from typing import Final

DRAWS: Final = "dp_draws"
"""The detail of a stage that says how flips, shifts and labels of real images were drawn."""

PER_RECORD: Final = "per record"
BY_POSITION: Final = "by position in the batch"
"""As commits 7d22a30 and a9bab1c did; their stages do not have the detail at all."""

NOT_COVERED: Final = "dp_not_covered"
"""The detail of a stage that names what its guarantee does not cover."""

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)


def epsilon_warning(details: Mapping[str, str]) -> str | None:
    """Return why the ε in a stage's details cannot be relied on; None when it can, or when the stage states none."""
    return NOT_ESTABLISHED if "dp_epsilon" in details and details.get(DRAWS) != PER_RECORD else None
