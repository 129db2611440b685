"""The trial finds out how a recogniser expects its pixels, and warns of a weak one."""

import numpy as np
import pytest

from facechain.gan.models.recognition.face_reader import FaceReader
from facechain.gan.models.recognition.onnx_recognizer import INPUT_FORMS, RANGES, OnnxRecognizer
from facechain.gan.models.recognition.recognizer_trial import try_recognizer
from facechain.gan.real_faces.datasets import open_dataset
from support.photographs import drawn_faces
from support.recognizers import photograph, write_images, write_recognizer

ANY_FORM = {"channels": (1, 2), "floor": -1e3, "ceiling": 1e3}
"""A network to which all forms are alike, because it sees only differences in green."""


def trial(folder, *, mistaken=0, **network):
    """Try a recogniser on 16 people. The second photograph of the first `mistaken` shows somebody else."""
    images = {
        f"p{person}/{shot}.png": photograph(person + 100 * (shot and person < mistaken), shot)
        for person in range(16)
        for shot in range(2)
    }
    real = write_images(folder / "real", images)
    (real / "labels.csv").write_text("file,identity\n" + "".join(f"{name},{name[:-6]}\n" for name in images))
    recognizer = OnnxRecognizer(write_recognizer(folder / "r.onnx", **network))
    reader = FaceReader(recognizer=recognizer, detector=drawn_faces)
    return try_recognizer(reader, real, open_dataset(real, resolution=16)).warnings, list(
        map(str, recognizer.forms)
    )


@pytest.mark.parametrize(
    "network, form",
    [
        (ANY_FORM, "-1 to 1"),
        ({"floor": 0}, "0 to 1"),
        ({"floor": 0, "channels": (0, 2)}, "0 to 1, BGR"),
        ({"floor": 3, "ceiling": 255}, "0 to 255"),
    ],
)
def test_the_form_that_a_recognizer_expects_is_found(tmp_path, network, form):
    warnings, forms = trial(tmp_path, **network)
    assert warnings == ()
    assert forms[0] == form


@pytest.mark.parametrize(
    "network, ranges", [(ANY_FORM, list(RANGES)), ({"floor": 3, "ceiling": 255}, ["0 to 255"])]
)
def test_only_the_ranges_that_may_be_right_remain(tmp_path, network, ranges):
    assert trial(tmp_path, **network)[1] == ranges


def test_a_recognizer_that_misses_many_people_gets_a_warning_with_its_input(tmp_path):
    (warning,), _ = trial(tmp_path, mistaken=5, **ANY_FORM)
    assert "will miss some people" in warning
    assert "of 16 people with its best input format (-1 to 1)" in warning


def test_forms_convert_a_red_pixel_as_their_names_say():
    found = {str(form): form.apply(np.array([[[255, 0, 0]]], np.uint8))[0, 0] for form in INPUT_FORMS}
    assert found["-1 to 1"].tolist() == [1, -1, -1]
    assert found["0 to 255, BGR"].tolist() == [0, 0, 255]
    assert found["0 to 1"].tolist() == [1, 0, 0]
    imagenet = (np.array([1, 0, 0]) - (0.485, 0.456, 0.406)) / (0.229, 0.224, 0.225)
    assert found["ImageNet's mean and deviation"] == pytest.approx(imagenet, abs=1e-4)
