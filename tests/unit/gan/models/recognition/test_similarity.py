"""Comparing embeddings tile by tile gives what one large matrix would."""

import tracemalloc

import numpy as np
import pytest

from facechain.gan.models.recognition import similarity
from facechain.gan.models.recognition.real_people import RealPeople
from facechain.gan.models.recognition.similarity import Embeddings, unit_rows


def faces_of(people, seed=0):
    rng = np.random.default_rng(seed)
    vectors = rng.normal(size=(people.max() + 1, 16))[people] + rng.normal(0, 0.7, (len(people), 16))
    offsets = rng.uniform(0, 0.1, len(people)).astype(np.float32)
    return Embeddings(vectors=unit_rows(vectors.astype(np.float32)), offsets=offsets, people=people)


@pytest.fixture(scope="module")
def faces():
    return faces_of(np.random.default_rng(0).integers(0, 500, 1_300))


def test_the_nearest_face_is_of_another_person(faces, monkeypatch):
    monkeypatch.setattr(similarity, "TILE_COLUMNS", 300)
    scores = faces.vectors @ faces.vectors.T - faces.offsets[:, None] - faces.offsets
    scores[faces.people[:, None] == faces.people] = -9
    best, rows = similarity.nearest(faces, faces)
    assert rows.tolist() == scores.argmax(axis=1).tolist()
    np.testing.assert_allclose(best, scores.max(axis=1), atol=1e-6)


def test_each_pair_counts_once(faces):
    first, second = np.triu_indices(len(faces), 1)
    scores, same = faces.compare(faces)[first, second], faces.people[first] == faces.people[second]
    threshold = similarity.stranger_threshold(faces, 1e-3) - 1e-6
    assert similarity.count_pairs(faces.people) == (same.sum(), (~same).sum())
    assert (scores[~same] >= threshold).sum() == similarity.allowed_matches((~same).sum(), 1e-3) == 805
    assert similarity.true_matches(faces, threshold) == (scores[same] >= threshold).sum()
    assert (
        sum(len(rows) for rows, _ in similarity.matching_pairs(faces, threshold))
        == (scores >= threshold).sum()
    )


@pytest.mark.parametrize("pairs, allowed", [(100_000, 1), (750_000, 3), (100_000_000, 959)])
def test_few_pairs_leave_a_wider_margin_below_the_rate(pairs, allowed):
    assert similarity.allowed_matches(pairs, 1e-5) == allowed


def test_people_with_two_names_hardly_raise_the_threshold():
    vectors = unit_rows(np.random.default_rng(0).normal(size=(1_200, 128)).astype(np.float32))
    rows = np.arange(len(vectors))
    clean = RealPeople(vectors.copy(), rows, rows, 1e-5).threshold
    vectors[:8] = vectors[8:16]
    doubled = RealPeople(vectors, rows, rows, 1e-5).threshold
    assert doubled.value == pytest.approx(clean.value, abs=0.02)
    assert clean.different_people.matches < 8 <= doubled.different_people.matches


def test_the_robust_threshold_falls_with_the_rate_and_is_counted_where_pairs_suffice(faces):
    rates = (2e-6, 1e-5, 3.5e-5, 3.6e-5, 1e-4, 1e-3)
    robust = [similarity.robust_threshold(faces, rate)[0] for rate in rates]
    counted = [similarity.stranger_threshold(faces, rate) for rate in rates]
    assert robust == sorted(robust, reverse=True)
    assert np.less_equal(robust, counted).all()
    assert robust[-2:] == counted[-2:]


def test_the_memory_does_not_grow_with_the_number_of_pairs():
    gallery = faces_of(np.arange(30_000))
    tracemalloc.start()
    similarity.nearest(Embeddings.of(gallery.vectors[:2_000]), gallery)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 40 * 2**20  # all pairs would take 240 MB


def test_a_person_with_many_photographs_is_found_like_one_with_few():
    people = np.concatenate([np.zeros(100, np.int64), np.arange(1, 400)])
    rng = np.random.default_rng(0)
    centres = rng.normal(size=(400, 64)) + 1
    vectors, probes = (
        unit_rows((rows + rng.normal(0, 0.4, rows.shape)).astype(np.float32))
        for rows in (centres[people], centres[:2])
    )
    real = RealPeople(vectors, people, np.arange(len(people)), 1e-4)
    scores, rows = real.nearest(probes)
    assert people[rows].tolist() == [0, 1]
    assert scores[0] > scores[1] - 0.05 > real.threshold.value


def test_a_match_under_any_form_counts_at_that_forms_own_threshold():
    """The second part has few dimensions, so its strangers are closer than a weak match is in the first."""
    rng, rows = np.random.default_rng(0), np.arange(600)
    parts = [rng.normal(size=(600, 256)).astype(np.float32) for _ in range(2)]
    parts[1][:, 32:] = 0
    probes = [rng.normal(size=(3, 256)).astype(np.float32) for _ in range(2)]
    probes[1][:, 32:] = 0
    probes[0][0] += 0.38 * parts[0][7]
    probes[1][1] = parts[1][9]
    alone = [RealPeople(part.copy(), rows, rows, 1e-5) for part in parts]
    assert alone[0].nearest(probes[0])[0][0] < alone[1].threshold.value
    for order in (1, -1):
        real = RealPeople(np.hstack(parts[::order]), rows, rows, 1e-5, forms=2)
        similarities, nearest_rows = real.nearest(np.hstack(probes[::order]))
        assert (similarities >= real.threshold.value).tolist() == [True, True, False]
        assert nearest_rows[:2].tolist() == [7, 9]
