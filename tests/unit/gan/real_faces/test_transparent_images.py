"""Training sees what a person sees: transparent areas are white, and copies of an image are one image."""

import numpy as np
import pytest
from PIL import Image, ImageOps

from facechain.gan.base.json_files import canonical_json
from facechain.gan.real_faces.dataset_comparison import as_run_read
from facechain.gan.real_faces.datasets import open_dataset, split_by_identity
from facechain.gan.real_faces.identities import PeopleRule
from facechain.gan.real_faces.reading_rules import ReadingRules, rules_to_train
from support.faces import made_faces


@pytest.mark.parametrize(
    "mode, transparent", [("RGBA", None), ("LA", None), ("P", 0), ("RGB", (0, 0, 0)), ("I;16", 0)]
)
@pytest.mark.parametrize("rules, level", [(1, 0), (2, 0), (3, 255), (4, 255), (5, 255)])
def test_transparent_areas_are_white_under_the_new_rules(mode, transparent, rules, level, tmp_path):
    Image.new(mode, (16, 16)).save(tmp_path / "cut out.png", transparency=transparent)
    assert (open_dataset(tmp_path, resolution=8, rules=ReadingRules(rules)).images == level).all()


def test_an_older_run_keeps_its_pixels_and_passes_only_its_split_on(tmp_path):
    (data := tmp_path / "faces").mkdir()
    Image.new("RGBA", (16, 16)).save(data / "cut out.png")
    faces = open_dataset(data, resolution=8)
    known = {"digest": faces.digest, "identities": 0, "files": {"reading_rules": 2}}
    (tmp_path / "dataset.json").write_bytes(canonical_json(known))
    assert (as_run_read(faces, tmp_path).images == 0).all()
    assert rules_to_train(tmp_path / "new", resume=False, parent=tmp_path) is ReadingRules.SECOND_ON_WHITE


@pytest.fixture(scope="module")
def with_copies(tmp_path_factory):
    folder = tmp_path_factory.mktemp("copies")
    for number, pixels in enumerate(made_faces(people=30, per_person=1, side=64).images):
        image = Image.fromarray(pixels)
        image.save(folder / f"{number:02}-first.png")
        image.resize((48, 48)).save(folder / f"{number:02}-saved.jpg", quality=60)
        ImageOps.mirror(image).save(folder / f"{number:02}-mirrored.png")
    return folder


def split_originals(faces):
    return [{name[:2] for name in side.names} for side in split_by_identity(faces, holdout_share=0.3)]


@pytest.mark.parametrize("resolution", [16, 32])
def test_copies_stay_on_one_side_and_other_images_are_not_joined(with_copies, resolution):
    faces = open_dataset(with_copies, resolution=resolution)
    training, held_out = split_originals(faces)
    assert held_out
    assert not training & held_out
    assert all(first[:2] == second[:2] for first, second in faces.twins)


@pytest.mark.parametrize("rules, people", [(2, PeopleRule.TABLES_OR_GUESS), (3, PeopleRule.TABLES)])
def test_older_and_private_runs_split_each_file_by_itself(with_copies, rules, people):
    faces = open_dataset(with_copies, resolution=16, rules=ReadingRules(rules)).named_by(people)
    assert np.intersect1d(*map(list, split_originals(faces))).size
