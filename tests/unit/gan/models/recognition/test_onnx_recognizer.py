"""Which files count as a face recogniser, and what it gets to see."""

import hashlib
from pathlib import Path

import numpy as np
import onnx
import pytest

from facechain.gan.base.errors import ConfigError
from facechain.gan.models.recognition.face_reader import FaceReader
from facechain.gan.models.recognition.onnx_recognizer import FIVE_POINTS, WHOLE_CROP, OnnxRecognizer, Window
from support.onnx_generators import write_generator
from support.photographs import drawn_faces
from support.recognizers import faceless, photograph, write_recognizer


@pytest.mark.parametrize(
    "shape", [(1, 3, 112, 112), ("N", 3, 112, 96), ("N", 112, 112, 3), ("N", 3, "H", "W")]
)
def test_one_person_is_found_wherever_the_face_is(tmp_path, shape):
    recognizer = OnnxRecognizer(write_recognizer(tmp_path / "r.onnx", shape=shape))
    images = [photograph(1), photograph(1, 1, side=400)[:, ::-1], photograph(2), faceless(0)]
    vectors, has_face = FaceReader(recognizer=recognizer, detector=drawn_faces).embed(images)
    assert has_face.tolist() == [True, True, True, False]
    assert vectors[0] @ vectors[1] > 0.6 > vectors[0] @ vectors[2]


@pytest.mark.parametrize(
    "write, reason",
    [
        (lambda path: path.write_text("<html>"), "ONNX Runtime cannot load it"),
        (lambda path: path.touch(), "ONNX Runtime cannot load it"),
        (write_generator, r"its input has the shape \['N', 16\]"),
        (lambda path: write_recognizer(path, shape=(1, 3, 640, 640)), "its input has the shape"),
        (lambda path: write_recognizer(path, shape=(4, 3, 112, 112)), "failed on a single face"),
        (lambda path: write_recognizer(path, flat=False), r"values of shape \[1, 2, 7, 6\]"),
        (lambda path: write_recognizer(path, gain=np.nan), "values that are not finite"),
    ],
)
def test_another_file_is_refused_with_the_reason(tmp_path, write, reason):
    write(tmp_path / "r.onnx")
    with pytest.raises(ConfigError, match=rf"r\.onnx is not a face recogniser: .*{reason}"):
        OnnxRecognizer(tmp_path / "r.onnx")


def test_a_wide_and_a_tight_image_are_equal_in_their_common_window():
    wide = np.random.default_rng(0).integers(0, 255, (112, 112, 3), np.uint8)
    tight = wide[24:, 10:-8]
    windows = Window.of([(wide, FIVE_POINTS)]), Window.of([(tight, FIVE_POINTS - (10 + 24j))])
    common = windows[0] & windows[1]
    assert windows[0] == WHOLE_CROP
    np.testing.assert_array_equal(common.apply(wide), np.pad(tight, ((24, 0), (10, 8), (0, 0)), "edge"))


def write_in_two_files(folder, *, gain, location="r.onnx.data"):
    folder.mkdir()
    model = onnx.load(write_recognizer(folder / "r.onnx", gain=gain))
    (tensor,) = (item for item in model.graph.initializer if item.name == "gain")
    (folder / location).write_bytes(tensor.raw_data)
    onnx.external_data_helper.set_external_data(tensor, location)
    tensor.ClearField("raw_data")
    (folder / "r.onnx").write_bytes(model.SerializeToString())
    return folder / "r.onnx"


def test_weights_in_a_second_file_are_found_from_any_folder_and_hashed(tmp_path, monkeypatch):
    paths = [write_in_two_files(tmp_path / name, gain=gain) for name, gain in (("plus", 1), ("minus", -1))]
    assert paths[0].read_bytes() == paths[1].read_bytes()
    monkeypatch.chdir(tmp_path / "plus")
    plus, minus = OnnxRecognizer(Path("r.onnx")), OnnxRecognizer(Path("../minus/r.onnx"))
    face = [(photograph(1, side=112), FIVE_POINTS)]
    assert np.vdot(plus.embed(face), minus.embed(face)) == pytest.approx(-1)
    assert plus.digest != minus.digest
    assert plus.digest == hashlib.sha256(paths[0].read_bytes() + Path("r.onnx.data").read_bytes()).hexdigest()


def test_two_files_work_as_the_links_of_a_hub_cache(tmp_path):
    path = write_in_two_files(tmp_path / "snapshot", gain=1)
    digest = OnnxRecognizer(path).digest
    (tmp_path / "blobs").mkdir()
    for number, file in enumerate(list(path.parent.iterdir())):
        file.symlink_to(file.rename(tmp_path / f"blobs/{number}"))
    assert OnnxRecognizer(path).digest == digest


def test_a_missing_file_of_weights_is_named(tmp_path):
    path = write_in_two_files(tmp_path / "model", gain=1)
    (tmp_path / "model/r.onnx.data").unlink()
    with pytest.raises(ConfigError, match=r"weights in the file 'r\.onnx\.data', which is missing"):
        OnnxRecognizer(path)


def test_weights_outside_the_folder_are_refused(tmp_path):
    with pytest.raises(ConfigError, match="outside its folder"):
        OnnxRecognizer(write_in_two_files(tmp_path / "model", gain=1, location="../weights"))
