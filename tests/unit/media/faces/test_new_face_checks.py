"""A new face that fails a check gives way to a cover, and every report says why."""

import json
from functools import partial

import cv2
import numpy as np
import pytest

from facechain.cli.main import run
from facechain.media import anonymization
from facechain.media.anonymization import ALIGNED, anonymize_image
from facechain.media.anonymization.painter import FacePainter
from facechain.media.anonymization.replacement import DRAWS, Action, Treatment, apply_treatments
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import MARGIN, PADDED_MASK, TEMPLATE
from facechain.media.faces.detection import Face, FaceSearch
from facechain.media.faces.new_face_checks import find_flaw
from support.commands import output
from support.photographs import DETECTOR, drawn_faces, file_of, scene

TAN, BLUE = (200, 150, 120), (130, 180, 215)


def finds(points=TEMPLATE, confidence=0.9):
    """Return a network that finds one face with these landmarks of the aligned crop."""
    return lambda image: np.array([[0, 0, 1, 1, *(points + (len(image) - 64) / 2).ravel(), confidence]])


def crop(skin, around=(120, 120, 120)):
    return np.where(PADDED_MASK[..., None], np.uint8(skin), np.uint8(around))


def replace_one(image, scale, network, colours=(TAN,) * DRAWS):
    """Replace one face with plain ones of the given colours, and return its description."""
    painter, draws = FacePainter(), iter(colours)
    painter.model.paint = lambda *_: crop(next(draws))
    face = Face(box=(30, 30, 40, 40), placement=Placement(origin=MARGIN * scale * (1 + 1j), step=scale))
    rng = np.random.default_rng(0)
    treatment = Treatment(target=face, action=Action.REPLACE)
    (covered,), kept = apply_treatments(image, [treatment], painter, steer=True, rng=rng, network=network)
    assert covered.cover == (None if covered.is_replaced else "fill")
    assert image[kept == 0].any(axis=1).all()  # no erased pixel is left black
    return covered


@pytest.mark.parametrize(
    "skin, around, flaw",
    [
        (TAN, BLUE, None),
        ((45, 30, 25), (250, 250, 250), None),
        ((140, 140, 140), (60, 60, 60), None),
        ((90, 100, 200), (30, 45, 130), None),
        (BLUE, (90, 60, 50), "skin-colour"),
        ((90, 170, 90), (120, 120, 120), "skin-colour"),
    ],
    ids=["blue sky", "dark skin", "black and white", "blue light", "blue skin", "green skin"],
)
def test_the_skin_colour_must_be_plausible_in_the_light_around_it(skin, around, flaw):
    assert find_flaw(crop(skin, around), finds()) == flaw


@pytest.mark.parametrize(
    "network",
    [finds(confidence=0.6), finds(TEMPLATE[::-1]), finds(TEMPLATE + 9), lambda _: np.empty((0, 15))],
    ids=["doubtful", "upside down", "displaced", "no face"],
)
def test_the_result_must_be_an_upright_face_in_place(network):
    assert replace_one(scene(200, 200), 2, network).fill_reason == "malformed"


def test_a_flawed_face_is_drawn_again_before_it_is_covered():
    assert replace_one(scene(200, 200), 2, finds(), (BLUE, BLUE, TAN)).is_replaced
    assert replace_one(scene(200, 200), 2, finds(), (BLUE,) * DRAWS).fill_reason == "skin-colour"


@pytest.mark.parametrize(
    "width, blur, network, reason",
    [
        (250, 0.1, finds(), None),
        (430, 0.1, finds(), "too-large"),
        (430, 3, finds(), None),
        (430, 0.1, None, None),
    ],
    ids=["small enough", "too large", "soft surroundings", "unchecked"],
)
def test_a_face_is_not_enlarged_too_far_among_sharp_surroundings(width, blur, network, reason):
    image = cv2.GaussianBlur(np.random.default_rng(0).integers(0, 256, (950, 950, 3), np.uint8), (0, 0), blur)
    assert replace_one(image, width / 35, network).fill_reason == reason


@pytest.mark.parametrize("paints_profiles", [False, True])
def test_a_profile_is_painted_only_by_a_model_that_knows_profiles(paints_profiles):
    painter, detector = FacePainter(), FaceSearch(partial(drawn_faces, nose=14), name="")
    painter.model.paints_profiles = paints_profiles
    (face,) = anonymize_image(file_of(scene(240, 180, (90, 50, 60))), detector, painter=painter).faces
    assert (face.is_replaced, face.fill_reason) == ((True, None) if paints_profiles else (False, "profile"))


@pytest.mark.parametrize("is_also_upside_down", [False, True])
def test_a_face_that_the_edge_cuts_off_is_covered(is_also_upside_down):
    def network(image):
        rows = drawn_faces(image, confidence=0.93)
        rows[:, [11, 13]] += 30  # the mouth lies below the visible part
        if is_also_upside_down and not len(rows):
            rows = drawn_faces(image[::-1], confidence=0.95)
            rows[:, 1:14:2] += np.outer(len(image) - 2 * rows[:, 1] - rows[:, 3], [1, 0, 1, 1, 1, 1, 1])
        return rows

    (face,) = FaceSearch(network, name="").find(scene(200, 120, (80, 60, 60)))
    assert (face.placement, face.fill_reason) == (None, "cut-off")


def test_aligned_crops_and_detectors_without_a_check_are_always_replaced():
    assert anonymize_image(file_of(np.full((64, 64, 3), BLUE, np.uint8)), ALIGNED).faces[0].is_replaced
    assert anonymize_image(file_of(scene(240, 180, (90, 50, 60))), DETECTOR).faces[0].is_replaced


def test_output_json_record_and_contact_sheet_say_why(tmp_path, capsys, monkeypatch):
    detector = FaceSearch(drawn_faces, name="drawn faces", checks_results=True)
    monkeypatch.setattr(anonymization, "open_detector", lambda *_, **__: detector, raising=False)
    monkeypatch.setattr(FacePainter, "describe", lambda *_: np.float32([[0, 0, 0, *TAN, 0, 0, 0, 0]]))
    (tmp_path / "party.png").write_bytes(file_of(scene(240, 180, (90, 50, 60))))
    arguments = ["anonymize", str(tmp_path / "party.png"), "--out", str(tmp_path / "out")]
    assert run(arguments) == 0
    why = "1 face covered (the new face did not look like an upright face in the right place)"
    assert why in capsys.readouterr().out
    assert why in (tmp_path / "out" / "contact-sheet.html").read_text()
    record = json.loads((tmp_path / "out" / "anonymization.json").read_text())
    assert record["images"]["party.png"]["fill_reasons"] == ["malformed"]
    (face,) = output(capsys, *arguments)["images"][0]["faces"]
    assert (face["replaced"], face["fill_reason"]) == (False, "malformed")
