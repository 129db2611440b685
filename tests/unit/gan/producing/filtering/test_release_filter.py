from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.errors import FilterError
from facechain.gan.producing import duplicates
from facechain.gan.producing.duplicates import unique_images
from facechain.gan.producing.filtering.build_release_filter import reference_resolution
from facechain.gan.producing.filtering.release_filter import (
    PixelEmbedder,
    ReferenceFilter,
    ReleaseFilter,
    principal_directions,
)
from facechain.gan.real_faces.datasets import split_by_identity
from support.faces import made_faces

FACES = made_faces(people=150, per_person=4)
TRAINING, HELD_OUT = split_by_identity(FACES, holdout_share=0.4)


@pytest.fixture(scope="module")
def reference() -> ReferenceFilter:
    return ReferenceFilter(TRAINING, HELD_OUT, false_match_rate=1e-4)


def test_planted_training_faces_are_rejected(reference: ReferenceFilter) -> None:
    planted = TRAINING.images[:40]
    mirrored = np.ascontiguousarray(planted[:, :, ::-1])
    grain = np.random.default_rng(1).integers(-3, 4, planted.shape)
    noisy = (planted.astype(int) + grain).clip(0, 255).astype(np.uint8)
    for copies in (planted, mirrored, noisy):
        assert not reference.check(copies).accepted.any()


@pytest.mark.parametrize("height, width", [(128, 128), (600, 400)])
def test_large_images_are_compared_by_their_thumbnails(monkeypatch, height, width) -> None:
    monkeypatch.setattr(
        "facechain.gan.producing.filtering.release_filter.THUMBNAIL_SIDE", 8
    )  # 32 takes ten seconds
    faces = made_faces(people=40, per_person=2, side=128)
    embedder = PixelEmbedder.fit(faces)
    assert embedder.matrix.shape[0] == 8 * 8 * 3
    copies = np.array([Image.fromarray(image).resize((width, width)) for image in faces.images[:6]])
    copies = np.pad(copies, ((0, 0), ((height - width) // 2,) * 2, (0, 0), (0, 0)))
    assert (embedder.embed(copies) * embedder.embed(faces.images[:6])).sum(axis=1).min() > 0.95


def test_a_filter_of_small_images_rejects_enlarged_training_faces(reference: ReferenceFilter) -> None:
    enlarged = np.array([Image.fromarray(image).resize((256, 256)) for image in TRAINING.images[:10]])
    assert not reference.check(enlarged).accepted.any()


@pytest.mark.parametrize(
    "side, kind, loaded", [(64, "pixels", 64), (65, "pixels", 32), (128, "face", 128), (1024, "face", 256)]
)
def test_reference_faces_are_loaded_at_a_bounded_size(side, kind, loaded) -> None:
    assert reference_resolution(side, kind) == loaded


def test_the_digest_of_the_references_covers_their_labels(reference: ReferenceFilter) -> None:
    renamed = replace(TRAINING, identities=("somebody else", *TRAINING.identities[1:]))
    assert (
        ReferenceFilter(renamed, HELD_OUT, false_match_rate=1e-4).reference_digest
        != reference.reference_digest
    )


def test_most_unrelated_faces_are_accepted(reference: ReferenceFilter) -> None:
    strangers = made_faces(people=60, per_person=1, seed=99)
    accepted = reference.check(strangers.images).accepted.mean()
    assert accepted > 0.5
    assert accepted == pytest.approx(1 - reference.calibration.unrelated_rejected, abs=0.2)


def test_threshold_meets_the_false_match_rate(reference: ReferenceFilter) -> None:
    found = reference.calibration
    assert found.false_match_rate <= 1e-4
    assert found.impostor_pairs == len(TRAINING) * len(HELD_OUT)
    assert 0 < found.threshold < 1
    assert found.genuine_pairs > 100


def test_facts_hold_aggregates_only(reference: ReferenceFilter) -> None:
    release: ReleaseFilter = reference
    facts = release.facts()
    assert facts["references"] == len(TRAINING)
    assert all(isinstance(value, int | float | str) for value in facts.values())
    assert not any("person_" in str(value) for value in facts.values())


def test_filter_refuses_what_it_cannot_calibrate() -> None:
    with pytest.raises(FilterError, match="false-match rate"):
        ReferenceFilter(TRAINING, HELD_OUT, false_match_rate=0.01)
    with pytest.raises(FilterError, match="impostor pairs"):
        ReferenceFilter(TRAINING, HELD_OUT, false_match_rate=1e-7)
    few = HELD_OUT.subset(np.arange(len(HELD_OUT)) < 8)
    with pytest.raises(FilterError, match="identities"):
        ReferenceFilter(TRAINING, few)
    with pytest.raises(FilterError, match="both the training"):
        ReferenceFilter(TRAINING, TRAINING)


def test_duplicates_leave_and_the_first_stays() -> None:
    images = made_faces(people=30, per_person=1, side=32).images
    near = (images[4].astype(int) + 4).clip(0, 255).astype(np.uint8)
    stack = np.concatenate([images, images[3:4], near[None], images[3:4]])
    kept = unique_images(stack)
    assert kept[:30].all()
    assert not kept[30:].any()


@pytest.mark.parametrize("block", [7, 1024])
def test_duplicates_agree_with_comparing_every_pair(block: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(duplicates, "BLOCK", block)
    monkeypatch.setattr(duplicates, "UNSORTED_MAX", 3)
    draw = np.random.default_rng(5)
    base = draw.integers(0, 256, (6, 16, 16, 3))
    noisy = [base + draw.normal(0, sigma, base.shape) for sigma in (0, 2, 3.5, 5, 9)]
    brighter = [base + level for level in (3, 6, 9, 12)]  # each near the one before, which may have left
    stack = np.concatenate([*noisy, *brighter]).clip(0, 255).astype(np.uint8)
    expected: list[int] = []
    for row, image in enumerate(stack.astype(float)):
        if all(np.sqrt(((image - stack[kept]) ** 2).mean()) > 4 for kept in expected):
            expected.append(row)
    assert np.flatnonzero(unique_images(stack, rms_levels=4.0)).tolist() == expected


@pytest.mark.parametrize("shift", [-5, -4, 0, 4, 5])
def test_sorting_by_brightness_hides_no_duplicate(shift: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(duplicates, "BLOCK", 20)
    monkeypatch.setattr(duplicates, "UNSORTED_MAX", 0)
    levels = np.random.default_rng(0).permutation(20) * 11 + 10
    stack = np.concatenate([levels, levels[::-1] + shift]).astype(np.uint8)
    kept = unique_images(np.tile(stack[:, None, None, None], (1, 8, 8, 3)), rms_levels=4.0)
    assert kept[:20].all()
    assert kept[20:].tolist() == [abs(shift) > 4] * 20


@pytest.mark.parametrize("shape", [(300, 90), (90, 300), (300, 400)])
def test_each_decomposition_finds_the_leading_directions_and_repeats_exactly(monkeypatch, shape) -> None:
    monkeypatch.setattr("facechain.gan.producing.filtering.release_filter.EXACT_ROWS_MAX", 100)
    rows = np.random.default_rng(0).normal(size=shape) / np.arange(1, shape[1] + 1)
    found, exact = principal_directions(rows, 16), np.linalg.svd(rows, full_matrices=False)[2][:16]
    assert np.abs(np.diag(exact @ found)).min() > 0.999
    assert np.array_equal(found, principal_directions(rows, 16))


@pytest.mark.slow
def test_copies_of_64_pixels_are_rejected() -> None:
    training, held_out = split_by_identity(made_faces(people=160, per_person=2, side=64), holdout_share=0.4)
    found = ReferenceFilter(training, held_out, false_match_rate=1e-4)
    assert not found.check(training.images[:5]).accepted.any()
    assert found.check(held_out.images).accepted.mean() > 0.5
