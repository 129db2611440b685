"""Who counts as a person in a private run, and which images decide the ε that is stated for one."""

import numpy as np
import pytest

from facechain.consensus.audit.privacy_claims import DRAWS, NOT_COVERED, PER_RECORD
from facechain.gan.models.config import PrivacyUnit
from facechain.gan.real_faces.datasets import FaceSet
from facechain.gan.real_faces.identities import PeopleRule, PeopleSource
from facechain.gan.real_faces.person_folders import GUESS_WARNING
from facechain.gan.training.dp.group_privacy import group_epsilon
from facechain.gan.training.dp.person_guarantee import (
    GUESS_UNUSED,
    PEOPLE,
    SEVERAL_FOLDERS,
    PersonGuarantee,
    guess_warnings,
    person_guarantee,
    private_people_rule,
    with_people_source,
)

PER_IMAGE = {
    "dp_unit": "image",
    "dp_epsilon": 2,
    "dp_delta": 1e-5,
    "dp_noise_multiplier": 2,
    DRAWS: PER_RECORD,
}
IMAGE, IDENTITY = PrivacyUnit.IMAGE, PrivacyUnit.IDENTITY
TABLE, GUESS = PeopleSource.TABLE, PeopleSource.GUESS


def faces_of(people, source=TABLE, **fields):
    """Return a data set with one image for each letter of `people`. A dot stands for an unnamed person."""
    return FaceSet(
        images=np.zeros((len(people), 1, 1, 3), np.uint8),
        names=tuple(f"{number:02d}.png" for number in range(len(people))),
        identities=tuple(letter.strip(".") for letter in people),
        digest="",
        source="",
        people_source=source,
        **fields,
    )


@pytest.mark.parametrize(
    "whole, trained, images",
    [
        ("abbbcc" + "ccddddd", "abbbcc", 3),
        ("abbbcc" + "ccddddd", "......", 3),  # the run ignored the names, which were guessed
        ("aa...." + "b", "aa....", 2),
        ("aab", "aaa", 3),  # the run takes two spellings for one name
    ],
)
def test_a_persons_epsilon_is_that_of_the_most_training_images(whole, trained, images):
    found = person_guarantee(PER_IMAGE, faces_of(whole), faces_of(trained, record_warnings=("copies",)))
    epsilon = group_epsilon(PER_IMAGE, images=images)
    assert found.facts == {"dp_person_images": images, "dp_person_epsilon": epsilon}
    earlier, sentence = found.warnings
    assert earlier == "copies"
    assert "ε = 2 applies per image" in sentence
    assert f"({images}), ε is up to {epsilon} " in sentence


@pytest.mark.parametrize(
    "guarantee, trained",
    [
        (PER_IMAGE, "ab"),
        (PER_IMAGE, ".."),
        (PER_IMAGE | {"dp_unit": "identity"}, "aa"),
        (PER_IMAGE | {DRAWS: "shared"}, "aa"),
        ({}, "aa"),
    ],
)
def test_no_epsilon_is_stated_for_a_person_if_it_adds_nothing_or_has_no_basis(guarantee, trained):
    found = person_guarantee(
        guarantee, faces_of(trained + "ccc"), faces_of(trained, record_warnings=("copies",))
    )
    assert found == PersonGuarantee(warnings=("copies",))


@pytest.mark.parametrize(
    "unit, source, whole, trained, warnings",
    [
        (IDENTITY, GUESS, "ab", "a", (GUESS_WARNING,)),
        (IDENTITY, TABLE, "ab", "a", ()),
        (IMAGE, GUESS, "ab", ".", (GUESS_UNUSED,)),
        (IMAGE, GUESS, "ab", "a", ()),
        (IMAGE, GUESS, "..", ".", ()),
        (IMAGE, TABLE, ".b", ".", ()),
        (PrivacyUnit.NONE, GUESS, "ab", ".", ()),
    ],
)
def test_a_guess_of_people_is_reported_if_it_is_relied_on_or_ignored(unit, source, whole, trained, warnings):
    sets = faces_of(whole, source), faces_of(trained, source)
    assert guess_warnings(unit, *sets) == warnings
    assert person_guarantee(PER_IMAGE | {"dp_unit": unit}, *sets).warnings == warnings


@pytest.mark.parametrize(
    "people, source, unit, asked, rule",
    [
        ("ab", GUESS, IMAGE, PeopleRule.TABLES_OR_GUESS, PeopleRule.TABLES),
        ("ab", GUESS, IMAGE, PeopleRule.TABLES_OR_FOLDERS, PeopleRule.FOLDERS_BY_FILE),
        ("ab", TABLE, IMAGE, PeopleRule.TABLES_OR_FOLDERS, PeopleRule.TABLES),
        ("ab", GUESS, IDENTITY, PeopleRule.TABLES_OR_GUESS, PeopleRule.NAMED_FILES),
        ("a.", TABLE, IDENTITY, PeopleRule.TABLES_OR_GUESS, PeopleRule.TABLES_OR_GUESS),
    ],
)
def test_a_private_run_chooses_its_rule_for_people(people, source, unit, asked, rule):
    assert private_people_rule(faces_of(people, source), unit, asked) is rule


def test_only_a_guarantee_per_person_records_how_people_were_identified():
    assert with_people_source(PER_IMAGE, GUESS) == PER_IMAGE
    per_person = {"dp_unit": "identity", NOT_COVERED: "labels"}
    assert with_people_source(per_person, TABLE) == per_person | {PEOPLE: str(TABLE)}
    assert with_people_source(per_person, GUESS) == per_person | {
        PEOPLE: str(GUESS),
        NOT_COVERED: f"labels, and {SEVERAL_FOLDERS}",
    }
