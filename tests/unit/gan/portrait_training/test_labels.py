"""Choosing and labelling the photographs of a portrait generator."""

from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.gan.data.datasets import open_dataset
from facechain.gan.device import open_device
from facechain.gan.errors import CheckpointError, DatasetError
from facechain.gan.model.face_embedding import FaceEmbedding
from facechain.gan.portrait_training.labels import (
    LABELS_FILE,
    attributes_of,
    choose_photographs,
    label_portraits,
    read_labels,
)
from facechain.gan.portrait_training.measurements import Measurements
from facechain.gan.portrait_training.run import open_labels
from facechain.media.anonymization.alignment import Placement
from facechain.media.anonymization.crop_geometry_and_attributes import AGE, SKIN, YAW
from support.portrait_training import detector_for, skin_coloured_faces


def good_photographs(count):
    values = np.zeros((count, 10), np.float32)
    values[:, SKIN] = (200, 160, 140)
    return Measurements(
        confidence=np.full(count, 0.93),
        placement=np.zeros((count, 2), complex),
        values=values,
        sharpness=np.linspace(0.3, 0.9, count),
        highlights=np.full(count, 230.0),
        colour=np.full(count, 0.25),
    )


def chosen(measured, share):
    return choose_photographs(measured, attributes_of(measured, None), share)


def test_dark_skin_and_children_keep_their_share_although_they_measure_worse():
    measured = good_photographs(60)
    measured.values[:20, SKIN] = (100, 65, 50)
    measured.values[20:40, AGE] = -1
    assert chosen(measured, 0.5).reshape(3, 20).tolist() == [[False] * 10 + [True] * 10] * 3


def test_a_turned_dark_grey_or_missing_face_is_never_chosen():
    measured = good_photographs(5)
    measured.values[0, YAW], measured.highlights[1], measured.colour[2], measured.confidence[3] = 7, 60, 0, 0
    assert chosen(measured, 1).tolist() == [False, False, False, False, True]


def test_a_data_set_without_faces_is_refused():
    with pytest.raises(DatasetError, match="only 0 of the 9 images"):
        label_portraits(skin_coloured_faces(9), None, lambda _: np.empty((0, 15)), FaceEmbedding())


def test_faces_in_the_framing_of_crop_are_cut_to_the_tight_one():
    faces = skin_coloured_faces(12)
    faces.images[:, :36] = 0
    labels = label_portraits(faces, None, detector_for(Placement(origin=0, step=1 / 64)), FaceEmbedding())
    portraits = labels.portraits(faces)
    assert portraits.images.shape[1:] == (128, 128, 3)
    assert portraits.images.min() > 50
    assert labels.framing * (64, 64 * 128) == pytest.approx([10.2 + 20j, 44.1], abs=1)


def test_fairface_gives_age_and_sex_and_its_folder_val_is_left_out(tmp_path):
    data, images = tmp_path / "data", iter(skin_coloured_faces(16).images)
    for part, count in (("train", 12), ("val", 4)):
        (data / part).mkdir(parents=True)
        rows = [
            f"{part}/{n}.png,{('03-Sep', '60-69')[n % 2]},{('Female', 'Male')[n % 2]},Indian"
            for n in range(count)
        ]
        (data / f"fairface_label_{part}.csv").write_text("\n".join(["file,age,gender,race", *rows]))
        for number in range(count):
            Image.fromarray(next(images)).save(data / part / f"{number}.png")
    faces, run, cpu = open_dataset(data, resolution=128), tmp_path / "run", open_device("cpu", bf16=False)
    labels = open_labels(run, data, faces, detector_for, device=cpu)
    assert {name.split("/")[0] for name in labels.names} == {"train"}
    is_old_man = [int(name[6:-4]) % 2 == 1 for name in labels.names]
    assert (labels.attributes[:, 0] > 3).tolist() == (labels.attributes[:, 1] > 0.5).tolist() == is_old_man
    assert np.array_equal(labels.portraits(faces).images[0], faces.images[faces.names.index(labels.names[0])])

    labels.save(run)
    assert np.array_equal(
        open_labels(run, data, faces, pytest.fail, device=cpu).embeddings, labels.embeddings
    )
    assert open_labels(run, data, replace(faces, digest="other"), detector_for, device=cpu).digest == "other"
    (run / LABELS_FILE).write_bytes((run / LABELS_FILE).read_bytes()[:500])
    with pytest.raises(CheckpointError, match="cannot read the labels"):
        read_labels(run)
