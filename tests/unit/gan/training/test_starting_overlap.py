"""A private run does not start from a generator that has seen its images without privacy."""

import shutil
from dataclasses import replace

import numpy as np
import pytest

from facechain.gan.base.errors import PrivacyError
from facechain.gan.models.checkpoints import load_generator, save_generator
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import TINY
from facechain.gan.real_faces.datasets import open_dataset, split_by_identity
from facechain.gan.training.starting_weights import open_start
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE, TrainingRun
from support.faces import made_faces, write_zip

pytestmark = pytest.mark.slow

FACES = made_faces(people=12, per_person=3)
SEEN, _ = split_by_identity(FACES, holdout_share=DEFAULT_HOLDOUT_SHARE)
OTHERS = replace(FACES, images=255 - FACES.images)
PRIVATE = replace(
    TINY, adapt=True, matching_side=32, flip=False, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=1.0)
)


@pytest.mark.parametrize("part", [".", "generator.safetensors", "checkpoints/000000032"])
def test_one_shared_image_in_a_zip_is_refused(part, run_folder, cpu, tmp_path):
    mixed = replace(FACES, images=np.concatenate([SEEN.images[:1], OTHERS.images[1:]]))
    faces = open_dataset(write_zip(mixed, tmp_path / "faces.zip"), resolution=FACES.resolution)
    start = open_start(str(run_folder / part))
    with pytest.raises(PrivacyError, match="without privacy on 1 of these images"):
        TrainingRun(tmp_path / "run", config=start.of(PRIVATE), faces=faces, device=cpu, start=start)
    assert start.check_overlap(OTHERS) == ()


def test_a_generator_without_its_list_is_reported_and_each_averaged_one_is_checked(run_folder, tmp_path):
    alone = str(shutil.copy(run_folder / "generator.safetensors", tmp_path))
    for name in (alone, "celeba-32"):
        (warning,) = open_start(name).check_overlap(FACES)
        assert "could not check" in warning
    with pytest.raises(PrivacyError):
        open_start(alone, str(run_folder)).check_overlap(FACES)


def test_overlap_with_a_private_run_and_an_unknown_ancestor_get_warnings(run_folder, tmp_path):
    file = shutil.copytree(run_folder, tmp_path / "run") / "generator.safetensors"
    save_generator(file, load_generator(file).module, replace(PRIVATE, start_sha256="ab" * 32), images_seen=1)
    added, unchecked = open_start(str(file)).check_overlap(FACES)
    assert ("its ε adds" in added, "training run is unknown" in unchecked) == (True, True)
