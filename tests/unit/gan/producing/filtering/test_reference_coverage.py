"""The release filter says how much of the training data it has, and how many faces it needs."""

import shutil

import numpy as np
import pytest
from PIL import Image

from facechain.gan.producing.filtering.build_release_filter import calibrate_filter
from facechain.gan.real_faces.data_record import DataRecord, TrainedSet
from facechain.gan.real_faces.datasets import FaceSet, open_dataset
from facechain.gan.real_faces.training_files import (
    LIST_FILE,
    coverage_of,
    holds_all_of,
    remember_run,
    write_real_faces,
    write_training_list,
)
from facechain.media.privacy.known_images import KnownImages
from support.folder_trees import write_tree
from support.known_images import face, known, saved_as

ALL, PART = "all of the training data", "a part of the training data"
PIXELS = np.random.default_rng(0).integers(0, 256, (1_500, 8, 8, 3), np.uint8)


def folder_of(path, numbers, name="{}.png", resolution=8):
    path.mkdir()
    for number in numbers:
        Image.fromarray(PIXELS[number]).save(path / name.format(number))
    return open_dataset(path, resolution=resolution)


@pytest.fixture
def trained(tmp_path):
    """Images 0 to 2 were trained on, and image 3 was held out."""
    faces = folder_of(tmp_path / "ours", range(4))
    write_training_list(tmp_path / "run", faces.subset(np.arange(4) < 3))
    return faces


def recorded(faces, run, digest=None, *, lacks_start=False):
    return coverage_of(faces, run=run, digest=digest, lacks_start=lacks_start).facts()


@pytest.mark.parametrize("name, resolution", [("renamed-{}.png", 6), ("{}.bmp", 8)])
@pytest.mark.parametrize(
    "numbers, expected", [(range(3), ALL), (range(6), ALL), ((0, 1, 5), PART), ((3, 4), "other faces")]
)
def test_reference_is_compared_by_files_or_pixels(tmp_path, trained, *, name, resolution, numbers, expected):
    faces = folder_of(tmp_path / "reference", numbers, name, resolution)
    assert recorded(faces, tmp_path / "run", trained.digest) == {"reference": expected}


def test_short_or_missing_list_confirms_only_the_unchanged_data_set(tmp_path, trained):
    run, part = tmp_path / "run", folder_of(tmp_path / "part", range(2))
    assert (run / LIST_FILE).stat().st_mode & 0o777 == 0o600
    (run / LIST_FILE).write_bytes((run / LIST_FILE).read_bytes()[:-32])
    assert recorded(part, run, trained.digest) == {"reference": "unknown"}
    shutil.rmtree((run / LIST_FILE).parent)
    assert recorded(trained, run, trained.digest) == {"reference": ALL}
    assert recorded(trained, run, "salted") == {"reference": "unknown"}
    (run / "dataset.json").write_text(f'{{"digest": "{trained.digest}"}}')
    assert recorded(trained, run, "salted") == {"reference": ALL}
    assert "started from" in recorded(trained, run, lacks_start=True)["reference_does_not_cover"]


@pytest.mark.parametrize("held_out", [(0, 3), (3, 0)])
def test_without_a_run_the_reference_must_cover_every_run_on_that_data(tmp_path, held_out):
    data, index = folder_of(tmp_path / "ours", range(4)), KnownImages(tmp_path / "home")
    for at, number in enumerate(held_out):
        run = tmp_path / f"run-{at}"
        write_training_list(run, data.subset(np.arange(4) != number))
        write_real_faces(run, b"")  # as for generated images, so that only the lists decide
        DataRecord(digest=data.digest, path=None, inherited=()).save(run)
        (run / "dataset.json").write_text(f'{{"digest": "{data.digest}"}}')
        remember_run(run, index)
    learned = TrainedSet(digest=data.digest)
    assert not holds_all_of(folder_of(tmp_path / "part", range(3)), learned, index)
    assert holds_all_of(folder_of(tmp_path / "more", range(5)), learned, index)


def test_a_run_whose_data_is_partly_away_is_learned_fully_once_that_is_back(tmp_path, monkeypatch):
    write_tree(tmp_path / "ours", {f"{number}.png": face(number) for number in range(3)})
    data, run = open_dataset(tmp_path / "ours", resolution=8, as_real=True), tmp_path / "run"
    write_training_list(run, data)
    write_real_faces(run, data.real_keys)
    DataRecord(digest=data.digest, path=str(tmp_path / "ours"), inherited=()).save(run)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "another machine"))
    (tmp_path / "ours/2.png").unlink()
    remember_run(run, index := KnownImages(tmp_path / "lab"))
    assert known(saved_as(face(0)), tmp_path / "lab").is_real
    assert known(face(2), tmp_path / "lab").is_real
    assert not known(saved_as(face(2)), tmp_path / "lab").is_real
    (tmp_path / "ours/2.png").write_bytes(face(2))
    remember_run(run, index)
    assert known(saved_as(face(2)), tmp_path / "lab").is_real


def calibrate(count, each, rate, share):
    people = tuple(f"person {number // each}" for number in range(count))
    faces = FaceSet(
        images=PIXELS[:count], names=tuple(map(str, range(count))), identities=people, digest="", source=""
    )
    return calibrate_filter(faces, holdout_share=share, false_match_rate=rate)
