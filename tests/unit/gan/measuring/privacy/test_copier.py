"""Each figure of the privacy report tells a generator that only copies from one that draws strangers."""

import numpy as np
import pytest

from facechain.gan.measuring.privacy.attack_metrics import copier_auc
from facechain.gan.measuring.privacy.membership_attacks import calibrate, run_attacks
from facechain.gan.measuring.privacy.neighbours import find_neighbours
from facechain.gan.producing.filtering.release_filter import ReferenceFilter
from facechain.gan.real_faces.datasets import split_by_identity
from support.faces import made_faces

SHARE = 0.125


@pytest.fixture(scope="module")
def sides():
    return split_by_identity(made_faces(people=800, per_person=2), holdout_share=SHARE)


@pytest.fixture(scope="module")
def strangers():
    return made_faces(people=1500, per_person=1, seed=1).images


def attacks_on(generated, sides, cpu):
    training, held_out = sides
    calibration = calibrate(held_out, heldout_share=SHARE, images=len(held_out))
    return run_attacks(
        members=training,
        non_members=held_out,
        generated=generated,
        calibration=calibration,
        discriminator=None,
        device=cpu,
    )


def test_copier_is_nearer_to_training_and_strangers_are_not(sides, strangers):
    copies = find_neighbours(sides[0].images[::3], *sides)
    assert copies.nearer_to_training >= 0.95
    assert copies.facts()["nearest_training_face_rms_median"] < 0.5
    fresh = find_neighbours(strangers, *sides)
    assert fresh.nearer_to_training == pytest.approx(0.5, abs=0.06)
    assert fresh.facts()["nearest_training_face_rms_least"] > 2


def test_generator_without_variety_is_not_taken_for_a_copier(sides, strangers):
    grey = np.random.default_rng(0).integers(126, 130, (200, 16, 16, 3), np.uint8)
    assert not find_neighbours(grey, *sides).is_conclusive
    assert find_neighbours(strangers, *sides).is_conclusive
    assert find_neighbours(sides[0].images[:100], *sides).is_conclusive


def test_release_filter_rejects_every_copy(sides):
    release = ReferenceFilter(*sides, false_match_rate=1e-4)
    assert not release.check(sides[0].images).accepted.any()


@pytest.mark.slow
def test_every_attack_finds_a_copier_of_all_faces(sides, cpu):
    assert min(attack.low for attack in attacks_on(sides[0].images, sides, cpu)) > 0.95


@pytest.mark.slow
def test_few_copies_reach_only_the_stated_auc(cpu):
    sides = split_by_identity(made_faces(people=1600, per_person=1), holdout_share=0.5)
    training = sides[0]
    copies = training.images[np.random.default_rng(0).integers(len(training), size=80)]
    limit = copier_auc(generated=len(copies), training=len(training))
    assert limit == pytest.approx(0.548, abs=0.005)
    assert attacks_on(copies, sides, cpu)[0].auc == pytest.approx(limit, abs=0.03)
