"""Choosing and labelling the photographs of a portrait generator."""

from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.device import open_device
from facechain.gan.base.errors import CheckpointError, DatasetError
from facechain.gan.measuring.portraits.labels import (
    LABELS_FILE,
    PortraitLabels,
    attributes_of,
    choose_photographs,
    label_portraits,
    read_labels,
)
from facechain.gan.measuring.portraits.measurements import Measurements
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.source import BatchSource
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.research.portrait_training.run import open_labels
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import AGE, SKIN, YAW
from support.faces import made_faces, write_folder
from support.onnx_generators import write_portraits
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


def labels_of_the_middle(faces):
    unused = dict.fromkeys(("attributes", "geometry", "embeddings"), np.zeros(1))
    framing = np.array([0.25 + 0.375j, 0.5 / 128])
    return PortraitLabels(digest=faces.digest, names=np.array(faces.names), framing=framing, **unused)


def test_faces_are_cut_before_they_are_shrunk_except_in_a_run_of_0_5_0(tmp_path):
    photograph = np.random.default_rng(0).integers(0, 256, (256, 256, 3), np.uint8)
    Image.fromarray(photograph).save(tmp_path / "face.png")
    faces = open_dataset(tmp_path, resolution=128)
    labels_of_the_middle(faces).save(tmp_path)
    assert np.array_equal(read_labels(tmp_path).portraits(faces).images[0], photograph[96:224, 64:192])

    with np.load(tmp_path / LABELS_FILE) as file:
        earlier = {name: file[name] for name in file if name != "is_cut_from_files"}
    np.savez(tmp_path / LABELS_FILE, **earlier)
    assert read_labels(tmp_path).portraits(faces).images.std() < photograph.std() / 2


def test_the_release_filter_rejects_the_images_that_a_run_trains_on(tmp_path):
    data = write_folder(made_faces(people=210, per_person=1, side=32), tmp_path / "faces")
    faces, run = open_dataset(data, resolution=128), tmp_path / "run"
    labels = labels_of_the_middle(faces)
    source = BatchSource.of_generator(*open_any_generator(write_portraits(run / "generator.onnx", side=16)))
    options, trained = (
        {"kind": "pixels", "false_match_rate": 1e-4, "holdout_share": 0.5},
        labels.portraits(faces),
    )
    unaware = source.reference_faces(data, **options).open_filter()
    assert unaware.check(trained.images).accepted.mean() > 0.5
    check_framing(unaware, trained.images[:4])
    assert unaware.framing_warning is not None
    labels.save(run)
    assert not source.reference_faces(data, **options).open_filter().check(trained.images).accepted.any()
