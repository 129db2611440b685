"""Checks a data set before training, to warn the operator early about problems in this step or a later one.

The later steps are the privacy report and the filter that rejects lookalikes of training faces. The warnings
are computed from real faces without privacy noise, so they are never saved or published.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from facechain.gan.models.config import PrivacyUnit
from facechain.gan.real_faces.aligned_crops import RESOLUTION_MIN, are_crops
from facechain.gan.real_faces.datasets import FaceSet, people_of
from facechain.gan.real_faces.framing_check import ALIGNED, framing_difference
from facechain.gan.training.train_generator import TrainingRun

from .attack_metrics import MIN_PEOPLE

NOT_ALIGNED: Final = (
    "these images are probably not aligned faces: many have no face at the position and size that the "
    "built-in generator uses. Training takes the central square of each image without aligning it. For "
    "ordinary photographs, and for CelebA's 178x218 images, run `facechain crop PHOTOS --out FACES` first"
)
UNKNOWN_PEOPLE: Final = (
    "ε applies per image. Some images are not assigned to a person, so the ε per person is unknown; it is "
    "much larger for anyone who appears in several images"
)


def data_warnings(faces: FaceSet, unit: PrivacyUnit, *, checks_framing: bool = True) -> Iterator[str]:
    """Yield warnings if the images are not aligned faces, or if a whole person's privacy loss is unknown.

    `faces` is a run's whole data set as it was read, and `unit` is what its differential privacy protects. A run
    that frames the faces itself turns `checks_framing` off.
    """
    checks_framing = checks_framing and faces.resolution >= RESOLUTION_MIN and not are_crops(faces.path)
    if checks_framing and framing_difference([faces.images], ALIGNED):
        yield NOT_ALIGNED
    if unit is PrivacyUnit.IMAGE and not all(faces.identities):
        yield UNKNOWN_PEOPLE


def later_steps(run: TrainingRun, faces: FaceSet) -> Iterator[str]:
    """Yield notes for the user on the later commands that read the run's data set, `faces`, again."""
    readers = "privacy-report" if run.config.privacy.active else "privacy-report and produce"
    yield f"do not move or change the data set ({faces.source}): {readers} will read it again"
    training, held_out = (len(np.unique(people_of(side))) for side in (run.training, run.held_out))
    if min(training, held_out) < MIN_PEOPLE:
        yield (
            "privacy-report will refuse this data set: the training and held-out sets each need "
            f"{MIN_PEOPLE} people or unnamed images, but they have {training:,} and {held_out:,}"
        )
    elif not (any(run.training.identities) or any(run.held_out.identities)):
        yield "privacy-report will test only individual images, because no people are named"
