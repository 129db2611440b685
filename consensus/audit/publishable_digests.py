"""Decides whether an evaluation's stage may show the plain digest of the real faces that it measured.

With that digest, anyone who has all of the images but one can confirm a guess of the last. It may therefore be
published only if the generator's data set stage already shows it. Some stored evaluations also have it where a public
generator was evaluated on other faces, such as the private faces of another run.
"""

from collections.abc import Sequence
from typing import Final

from .privacy_claims import DATA_DIGEST, WITHHELD, Details, StageLike, public_data_name, public_details

_EVALUATION_DETAILS: Final = frozenset({DATA_DIGEST, "generator_sha256", "split"})
"""The details that tell a stage of `facechain evaluate` from one that an author wrote."""


def publishable_details(details: Details, stages: Sequence[StageLike]) -> Details:
    """Return the details of one of a generator's `stages`, without a digest that its data set stage does not show.

    A private run's commitment takes the digest's place. For any other generator, the digest is withheld.
    """
    if (data_name := public_data_name(stages)) is not None:
        return public_details(details, data_name)
    named = dict(details)
    if not named.keys() >= _EVALUATION_DETAILS:
        return details
    if any(stage.artifact.hex() == named[DATA_DIGEST] for stage in stages):
        return details
    return public_details(details, WITHHELD)


def digests_of_other_faces(stages: Sequence[StageLike]) -> set[str]:
    """Return the plain digests in a public generator's `stages` that stand for faces on which it was not trained."""
    if public_data_name(stages) is not None:
        return set()
    revealing = (stage for stage in stages if publishable_details(stage.details, stages) != stage.details)
    return {dict(stage.details)[DATA_DIGEST] for stage in revealing}
