"""Decide who counts as a person in a differentially private run, and say what its guarantee means for one."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from facechain.consensus.audit.privacy_claims import NOT_COVERED, epsilon_warning
from facechain.gan.models.config import PrivacyUnit
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.identities import PeopleRule, PeopleSource
from facechain.gan.real_faces.person_folders import guess_warning

PEOPLE: Final = "dp_people"
"""Name of the field in a training run's provenance record that says how people were identified.

It is present only if the run has a differential privacy guarantee per person.
"""

SEVERAL_FOLDERS: Final = "a person with several folders, because people were guessed from folder names"
GUESS_UNUSED: Final = (
    "a private run does not guess people from folder names, because adding one file could change the guess "
    "for every image. Photographs of the same person may end up in both the training and held-out sets, so "
    "privacy-report cannot test at the person level. If each folder is one person, start again with "
    "--folders-are-people"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class PersonGuarantee:
    """What a differentially private training run guarantees for a whole person, who may be in several images.

    The figures describe one real person and have no noise added, so they are shown to the operator but never
    saved.
    """

    facts: Mapping[str, object] = field(default_factory=dict)
    """The largest number of training images of any one person, and that person's privacy loss ε.

    The keys are `dp_person_images` and `dp_person_epsilon`. The mapping is empty if these were not computed.
    They describe a real person, so they are only printed, and no stage record contains them.
    """
    warnings: tuple[str, ...] = ()


def private_people_rule(
    faces: FaceSet, unit: PrivacyUnit, asked: PeopleRule = PeopleRule.TABLES_OR_GUESS
) -> PeopleRule:
    """Choose how a new differentially private run decides who is in each image. `asked` is the configured rule.

    Guessing people from folder names is normally ruled out: one added file could change the guess, and so
    change which other images are held out of training. The guess is allowed only for a guarantee per person.
    Such a run needs a person for every image, so a changed guess makes it fail instead of changing the split.
    """
    if asked is PeopleRule.TABLES_OR_FOLDERS and faces.people_source is not PeopleSource.TABLE:
        return PeopleRule.FOLDERS_BY_FILE
    if unit is not PrivacyUnit.IDENTITY:
        return PeopleRule.TABLES
    # Unnamed images must stay in the data set, so that the trainer refuses it.
    return PeopleRule.NAMED_FILES if all(faces.identities) else PeopleRule.TABLES_OR_GUESS


def with_people_source(guarantee: Mapping[str, object], source: PeopleSource) -> dict[str, object]:
    """Return a copy of a run's privacy parameters, `guarantee`, with a note on how people were identified.

    The note is added only if the differential privacy guarantee is per person.
    """
    details = dict(guarantee)
    if details.get("dp_unit") == PrivacyUnit.IDENTITY:
        details[PEOPLE] = str(source)
        if source is PeopleSource.GUESS:
            details[NOT_COVERED] = f"{details[NOT_COVERED]}, and {SEVERAL_FOLDERS}"
    return details


def guess_warnings(unit: PrivacyUnit, faces: FaceSet, training: FaceSet) -> tuple[str, ...]:
    """Return warnings for a differentially private run on a data set whose people were guessed from folder names.

    A guarantee per person is unreliable if it depends on that guess. A run with a guarantee per image ignores
    the guess, which may surprise the user. `faces` is the whole data set as it was read, and `training` the
    part that the run trains on.
    """
    if unit is PrivacyUnit.IDENTITY:
        return (warning,) if (warning := guess_warning(training)) else ()
    is_guess = faces.people_source is PeopleSource.GUESS and any(faces.identities)
    return (GUESS_UNUSED,) if unit is PrivacyUnit.IMAGE and is_guess and not any(training.identities) else ()


def person_guarantee(guarantee: Mapping[str, object], faces: FaceSet, training: FaceSet) -> PersonGuarantee:
    """Work out what a run's differential privacy guarantee means for a whole person, who may be in several images.

    `guarantee` has the run's privacy parameters, such as `dp_epsilon`. `faces` is the whole data set as it
    was read, and `training` the part that the run trained on. The result is empty if there is nothing to
    report.
    """
    unit = PrivacyUnit(str(guarantee.get("dp_unit", PrivacyUnit.NONE)))
    warnings = (*guess_warnings(unit, faces, training), *training.record_warnings)
    if unit is not PrivacyUnit.IMAGE:
        return PersonGuarantee(warnings=warnings)
    named, trained = training if any(training.identities) else faces, set(training.names)
    people = Counter(
        who for name, who in zip(named.names, named.identities, strict=True) if who and name in trained
    )
    images = max(people.values(), default=0)
    if images < 2 or epsilon_warning({name: str(value) for name, value in guarantee.items()}):
        return PersonGuarantee(warnings=warnings)
    from .group_privacy import group_epsilon

    epsilon = group_epsilon(guarantee, images=images)
    sentence = (
        f"ε = {guarantee['dp_epsilon']} applies per image. For the person with the most training images "
        f"({images:,}), ε is up to {epsilon:,} at the same δ. To protect each person rather than each image, "
        "train with --dp-unit identity"
    )
    return PersonGuarantee(
        facts={"dp_person_images": images, "dp_person_epsilon": epsilon}, warnings=(*warnings, sentence)
    )
