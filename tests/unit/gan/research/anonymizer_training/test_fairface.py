"""FairFace as it is published, and as spreadsheets save its table."""

import json
import shutil

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.fairface import read_fairface
from facechain.gan.research.anonymizer_training.smile_and_glasses_labels import SEED_FILE
from facechain.gan.research.anonymizer_training.training_data import open_training_data
from facechain.media.faces.crop_geometry_and_attributes import AGE, CROP, MALE, SMILE, TEMPLATE

AGES = {"0-2": -1.5, "3-9": -1, "10-19": -0.5, "20-29": 0, "40-49": 0.5, "60-69": 1, "more than 70": 1.5}
SMILING = json.loads(SEED_FILE.read_text())["smile"]["yes"]
NUMBERS = [*range(1, 41), 9001, 9002]
"""The last two have no seed label."""


def detector(image):
    """Finds the face where FairFace's framing has it."""
    return np.array([[16, 16, 96, 96, *((TEMPLATE - (9, 17)) * 2.1 + 16).flatten(), 0.93]], np.float32)


def write_table(folder, part, ages, separator=","):
    rows = [("file", "age", "gender", "race", "service_test")]
    for number, age in zip(NUMBERS, ages, strict=False):
        rows.append((f"{part}/{number}.jpg", age, "Male" if number % 2 else "Female", "Indian", "True"))
    (folder / f"fairface_label_{part}.csv").write_text("\n".join(separator.join(row) for row in rows))


@pytest.fixture
def data(tmp_path):
    """Plain images, in which a smile is a white bar."""
    for part in ("train", "val"):
        (tmp_path / "data" / part).mkdir(parents=True)
        write_table(tmp_path / "data", part, [*AGES] * 6)
        for number in NUMBERS:
            image = np.full((224, 224, 3), (150 + number % 50, 120, 100), np.uint8)
            image[155:170, 80:145] = 255 if number in {*SMILING, 9001} else 60
            Image.fromarray(image).save(tmp_path / "data" / part / f"{number}.jpg")
    return tmp_path / "data"


def test_faces_are_aligned_and_labelled(data):
    faces = open_training_data(data, detector)
    assert (len(faces.training.crops), len(faces.validation.crops)) == (40, 2)
    assert faces.training.values[:7, AGE].tolist() == list(AGES.values())
    assert faces.training.values[:4, MALE].tolist() == [1, 0, 1, 0]
    assert faces.training.values[[7, 8, -2, -1], SMILE].round().tolist() == [0, 1, 1, 0]
    assert faces.training.crops[8][CROP][50, 31].min() > 240
    assert faces.training.detailed(8)[36 + 97, 24 + 60].min() > 240


def test_training_does_not_depend_on_the_folder_for_reports(data):
    before = open_training_data(data, detector).digest
    shutil.rmtree(data / "val")
    assert open_training_data(data, detector).digest == before


def test_a_zip_gives_the_same_images(data):
    assert read_fairface(data.parent / shutil.make_archive(data, "zip", data)) == read_fairface(data)


def test_age_groups_that_a_spreadsheet_turned_into_dates_are_read(data):
    write_table(data, "train", ["03-Sep", "9-Mar", "Oct-19", "70+"], separator=";")
    assert [image.first_age for image in read_fairface(data)] == [3, 3, 10, 70]


def test_an_unreadable_age_names_its_line(data):
    write_table(data, "train", ["20-29", "43711"])
    with pytest.raises(DatasetError, match=r"fairface_label_train\.csv, line 3: cannot read the age '43711'"):
        read_fairface(data)


def test_labels_without_their_images_are_refused(data):
    shutil.rmtree(data / "train")
    with pytest.raises(DatasetError, match=r"FairFace's labels.*'train'"):
        read_fairface(data)
