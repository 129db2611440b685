"""Decides whether the differential privacy bound ε that an author states for a model can be relied on.

Earlier releases made training's random choices in a way that did not establish the stated ε. The provenance
statement that gives ε therefore now has a field that says how those choices were made. Audits, the explorer
and the privacy report read that field. Like ε itself, it is only the author's claim.
"""

from collections.abc import Mapping
from typing import Final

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

PUBLIC_DATA: Final = "the public data behind the starting generator and the feature network"
PRIVATE_CHOICES: Final = "choices made by looking at private results"

NOT_ESTABLISHED: Final = (
    "this ε is not established: the run was trained by a release in which one record could change a step by more "
    "than the clipping norm"
)


def epsilon_warning(details: Mapping[str, str]) -> str | None:
    """Return a warning if a model's stated differential privacy bound ε cannot be relied on.

    `details` are the key-value fields of the statement that gives ε. The bound counts as reliable only if
    they also declare that random flips, shifts and labels were drawn separately per training image. Return
    None in that case, or if they state no ε.
    """
    return NOT_ESTABLISHED if "dp_epsilon" in details and details.get(DRAWS) != PER_RECORD else None
