"""The codes from which a portrait generator learns to redraw its training faces."""

import cv2
import numpy as np
import pytest

from facechain.gan.research.portrait_training.codes import derive_codes, random_codes
from facechain.media.portraits.codes import COLUMNS, PERSON, REQUESTED, SCENE

FACES = 300


@pytest.fixture(scope="module")
def data():
    rng = np.random.default_rng(0)
    attributes = random_codes(FACES, rng)[:, REQUESTED]
    images = np.stack(
        [cv2.resize(image, (64, 64)) for image in rng.integers(256, size=(FACES, 24, 24, 3), dtype="u1")]
    )
    hidden = np.hstack([rng.standard_normal((FACES, 56)), attributes[:, :3]])
    embeddings = (hidden @ rng.standard_normal((59, 128)) / 100).astype("f4")
    geometry = rng.standard_normal((FACES, 6)).astype("f4")
    return images, {"attributes": attributes, "geometry": geometry, "embeddings": embeddings}


@pytest.fixture(scope="module")
def derived(data):
    return derive_codes(data[0], **data[1])


def test_person_and_scene_are_standardised_and_say_nothing_about_each_other_or_the_attributes(derived):
    correlations = np.corrcoef(derived.codes.T)[: REQUESTED.start]
    assert correlations == pytest.approx(np.eye(*correlations.shape), abs=0.02)
    assert derived.codes[:, : REQUESTED.start].std(axis=0) == pytest.approx(1, abs=0.02)


def test_a_mirror_image_is_the_same_person_turned_the_other_way(derived):
    plain, mirrored = derived.codes[:FACES], derived.codes[FACES:]
    assert mirrored[:, PERSON] == pytest.approx(plain[:, PERSON], abs=1e-3)
    assert np.array_equal(mirrored[:, COLUMNS["yaw"]], -plain[:, COLUMNS["yaw"]])


def test_a_code_gives_the_embedding_of_its_face_in_any_scene(data, derived):
    codes, embeddings = derived.codes[:FACES].copy(), data[1]["embeddings"]
    before = derived.embeddings(codes)
    assert np.linalg.norm(before - embeddings) < 0.15 * np.linalg.norm(embeddings - embeddings.mean(axis=0))
    codes[:, SCENE] = codes[::-1, SCENE]
    assert np.array_equal(derived.embeddings(codes), before)


def test_the_rounding_of_another_machine_gives_the_same_codes(data, derived):
    images, labels = data
    noise = np.random.default_rng(1).normal(0, 1e-6, (FACES, 128)).astype("f4")
    again = derive_codes(images, **labels | {"embeddings": labels["embeddings"] + noise})
    assert again.codes == pytest.approx(derived.codes, abs=0.05)
