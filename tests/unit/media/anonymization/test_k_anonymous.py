"""Groups count people, not images, and the released folder names nobody."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from facechain.media.anonymization import release_k_anonymous
from facechain.media.anonymization.k_anonymous import group_points
from facechain.system.errors import ConfigError
from support.faces import made_faces

FACES = made_faces(people=7, per_person=3, side=64)


@given(k=st.integers(2, 9), more=st.integers(0, 40), distinct=st.integers(1, 5))
def test_every_point_is_in_one_group_of_k_to_2k_minus_1(k, more, distinct):
    groups = group_points(np.random.default_rng(0).integers(0, distinct, (k + more, 2)), k)
    assert sorted(np.concatenate(groups)) == list(range(k + more))
    assert all(k <= len(group) < 2 * k for group in groups)


def test_neighbours_are_grouped():
    points = np.array([[0], [50], [1], [100], [51], [101]])
    assert sorted(sorted(group) for group in group_points(points, 2)) == [[0, 2], [1, 4], [3, 5]]


@pytest.mark.parametrize("k", [3, 10, 70])
def test_groups_of_a_set_that_is_divided_into_blocks_are_complete_and_about_as_tight(k, monkeypatch):
    points = np.random.default_rng(0).normal(size=(2_501, 4))

    def spread(groups):
        return sum(np.square(points[group] - points[group].mean(axis=0)).sum() for group in groups)

    whole = group_points(points, k)
    monkeypatch.setattr("facechain.media.anonymization.k_anonymous.BLOCK_POINTS", 700)
    groups = group_points(points, k)
    assert sorted(np.concatenate(groups)) == list(range(len(points)))
    assert sorted(map(len, groups)) == [k] * (len(points) // k - 1) + [k + len(points) % k]
    assert spread(whole) != spread(groups) < 1.15 * spread(whole)


def test_a_person_with_many_images_counts_once_and_nobody_is_named(tmp_path):
    images = np.concatenate([FACES.images, *[FACES.images[:3]] * 5])
    groups = release_k_anonymous(images, FACES.identities + ("person_0",) * 15, tmp_path, k=3)
    assert sorted(len(group.people) for group in groups) == [3, 4]
    assert sorted(name for group in groups for name in group.people) == sorted(set(FACES.identities))
    assert sorted(path.name for path in tmp_path.iterdir()) == ["00000000.png", "00000001.png", "groups.csv"]
    assert not any(b"person" in path.read_bytes() for path in tmp_path.iterdir())
    rows = [f"{group.face.name},{len(group.people)}" for group in groups]
    assert (tmp_path / "groups.csv").read_text().split() == ["file,people", *rows]


@pytest.mark.parametrize(
    "people, k, message",
    [
        (("", *FACES.identities[1:]), 2, "unknown for 1 of 21"),
        (FACES.identities, 8, r"number of people \(7\)"),
        (FACES.identities, 1, "at least 2"),
        (FACES.identities[1:], 2, "one for each name"),
    ],
)
def test_nothing_is_released_without_enough_known_people(tmp_path, people, k, message):
    with pytest.raises(ConfigError, match=message):
        release_k_anonymous(FACES.images, people, tmp_path / "out", k=k)
    assert not (tmp_path / "out").exists()
