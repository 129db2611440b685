"""The release filter by face embedding, on faces of the embedded generator that stand in for people."""

from dataclasses import replace

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

from facechain.cli.production.produce import produce
from facechain.gan.base.errors import FilterError
from facechain.gan.models.face_embedding import CELEBA_CROP, WHOLE_IMAGE
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_generator
from facechain.gan.producing.filtering.build_release_filter import calibrate_filter
from facechain.gan.producing.filtering.face_recognition_filter import choose_framing
from facechain.gan.real_faces.datasets import split_by_identity
from support.faces import made_faces

AROUND = np.ones((32, 32), dtype=bool)
AROUND[8:, 4:29] = False


def elsewhere(images, seed):
    """The same faces with other surroundings and in less light."""
    others = made_faces(people=len(images), per_person=1, side=32, seed=seed).images
    return np.where(AROUND[:, :, None], others, images * 0.8).astype(np.uint8)


@pytest.fixture(scope="module")
def people(cpu):
    """210 people, of whom the first 16 have a second photograph."""
    renderer = Renderer(open_generator(None)[0], seed=bytes(32), device=cpu)
    images = np.stack([pixels for _, pixels in renderer.render(range(210))])
    names = tuple(f"person_{number}" for number in (*range(210), *range(16)))
    faces = made_faces(people=len(names), per_person=1)
    return replace(faces, images=np.concatenate([images, elsewhere(images[:16], 1)]), identities=names)


def test_a_training_person_is_rejected_in_another_photograph(people):
    release = calibrate_filter(people, holdout_share=0.5, false_match_rate=1e-4, kind="face")
    training, held_out = split_by_identity(people, holdout_share=0.5)
    assert release.check(elsewhere(training.images[:16], 2)).accepted.mean() < 0.2
    assert not release.check(held_out.images[:16]).accepted.any()
    assert release.calibration.unrelated_rejected < 0.2
    facts = release.facts()
    assert (release.name, facts["framing"]) == ("top-1-face-similarity", CELEBA_CROP.name)
    assert (facts["references"], facts["impostor_pairs"]) == (len(people), len(training) * len(held_out))
    assert facts["false_match_rate"] <= 1e-4
    assert all(
        isinstance(value, int | float | str) and "person_" not in str(value) for value in facts.values()
    )


def test_tight_crops_are_not_cropped_again(people):
    tight = people.images[:12, 9:, 5:28]
    covered = tight.copy()
    covered[:, 13:] = 128  # what a second crop would keep is mostly hidden
    pairs = replace(people, images=np.concatenate([tight, covered]), identities=people.identities[:12] * 2)
    assert choose_framing(pairs) is WHOLE_IMAGE


def test_unnamed_faces_in_the_framing_of_fairface_are_shown_whole(people):
    tight = np.array(
        [Image.fromarray(image).resize((128, 128), box=(5, 10, 27, 32)) for image in people.images[:24]]
    )
    assert choose_framing(replace(made_faces(people=24, per_person=1), images=tight)) is WHOLE_IMAGE


def test_the_filter_needs_reference_faces_with_several_images_of_a_person(tmp_path):
    with pytest.raises(FilterError, match="fewer than two people"):
        choose_framing(made_faces(people=30, per_person=1))
    done = CliRunner().invoke(produce, ["--filter", "face", "--no-submit", "--out", str(tmp_path / "batch")])
    assert "no faces to compare with" in str(done.exception)
