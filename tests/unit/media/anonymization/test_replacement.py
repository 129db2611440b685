"""No pixel of a real face reaches the painting network or the result."""

import numpy as np
import pytest

from facechain.media.anonymization import replacement
from facechain.media.anonymization.painter import FacePainter, shipped_painter
from facechain.media.anonymization.replacement import Action, Treatment, apply_treatments
from facechain.media.faces.alignment import LANDMARKS, Placement
from facechain.media.faces.crop_geometry_and_attributes import CROP
from facechain.media.faces.detection import Face
from support.photographs import scene
from support.stand_ins import Frontal, made_stand_ins

MASK = shipped_painter().model.mask[CROP]


def face(origin, step):
    return Face(box=(0, 0, 1, 1), placement=Placement(origin=origin, step=step))


LAYOUTS = {
    "aligned": [face(0, 1)],
    "tiny": [face(100.3 + 80.6j, 0.2)],
    "large and tilted": [face(110 - 40j, 3.3 * np.exp(0.4j))],
    "cut by the corner": [face(-50 - 70j, 1.7)],
    "overlapping": [face(80 + 60j, 1.5), face(115 + 75j, 1.2 * np.exp(-0.3j)), face(100 + 110j, 0.6)],
    "beside a fill": [face(80 + 60j, 1.5), Face(box=(140, 90, 200, 170), placement=None)],
}


class Watched(FacePainter):
    """The real painter. It notes the crops that it paints, and can be held to given steering values."""

    def __init__(self):
        super().__init__()
        self.crops, self.values, paint = [], None, self.model.paint

        def watched(surroundings, values, rng):
            self.crops.append(surroundings.copy())
            return paint(surroundings, values, rng)

        self.model.paint = watched

    def describe(self, crops, *, blind=False):
        if blind or self.values is None:
            self.values = super().describe(crops, blind=blind)
        return self.values


def replaced(image, faces, painter, *, steer, stand_ins=None):
    image = image.copy()
    treatments = [Treatment(target=face, action=Action.REPLACE) for face in faces]
    covered, kept = apply_treatments(
        image, treatments, painter, steer=steer, rng=np.random.default_rng(1), stand_ins=stand_ins
    )
    return image, tuple(sorted(filter(None, covered), key=lambda face: face.box)), kept


@pytest.mark.parametrize("steer", [False, True])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_result_depends_on_the_faces_only_through_the_steering_values(layout, steer, monkeypatch):
    # A face also decides whether it is covered for its age. Hold that fixed, like the steering values.
    monkeypatch.setattr(replacement, "is_age_in_doubt", lambda *_: False)
    painter, faces, image = Watched(), LAYOUTS[layout], scene(300, 260)
    first, _, kept = replaced(image, faces, painter, steer=steer)
    other = np.where(kept[..., None], image, np.random.default_rng(2).integers(0, 256, image.shape, np.uint8))
    second, _, _ = replaced(other, faces, painter, steer=steer)
    assert np.array_equal(*np.split(np.stack(painter.crops), 2))
    assert np.array_equal(first, second)

    rows, columns = np.nonzero(MASK)
    for placement in filter(None, (item.placement for item in faces)):
        points = placement.to_image(columns + 1j * rows if placement.scale >= 1 else LANDMARKS).round()
        points = points[(points.real >= 0) & (points.real < 300) & (points.imag >= 0) & (points.imag < 260)]
        assert not kept[points.imag.astype(int), points.real.astype(int)].any()


@pytest.mark.parametrize("steer", [False, True])
def test_a_stand_in_depends_on_the_faces_only_through_the_steering_values(steer):
    faces, image = [*LAYOUTS["large and tilted"], *LAYOUTS["beside a fill"]], scene(300, 260)
    options = {"steer": steer, "stand_ins": made_stand_ins()}
    first, covered, kept = replaced(image, faces, Frontal(), **options)
    other = np.where(kept[..., None], image, np.random.default_rng(2).integers(0, 256, image.shape, np.uint8))
    assert sum(item.has_stand_in for item in covered) == 1
    assert np.array_equal(first, replaced(other, faces, Frontal(), **options)[0])


def test_steering_carries_the_skin_tone_over():
    faces, image = LAYOUTS["aligned"], scene(64, 64)
    light, dark = (
        np.where(MASK[..., None], np.uint8(tone), image) for tone in ((230, 190, 170), (90, 60, 45))
    )
    results = [replaced(item, faces, shipped_painter(), steer=True)[0] for item in (light, dark)]
    assert results[0][MASK].mean() > results[1][MASK].mean() + 40
    assert np.array_equal(results[0][~MASK], image[~MASK])


def test_a_black_and_white_photograph_gets_no_coloured_face():
    image = np.repeat(scene(300, 260)[..., :1], 3, axis=2)
    result, _, _ = replaced(image, LAYOUTS["overlapping"], shipped_painter(), steer=False)
    assert not np.ptp(result, axis=2).any()


def test_a_new_face_spreads_no_skin_colour_over_a_neighbouring_cover():
    image, painter = np.full((260, 300, 3), (20, 60, 160), np.uint8), Watched()
    painter.values = np.array([[0, 0, 0, 220, 160, 130, 0, 0, 0, 0]], np.float32)
    faces = [face(80 + 60j, 1.5), Face(box=(60, 20, 220, 220), placement=None)]
    result, covered, _ = replaced(image, faces, painter, steer=True)
    left, top, right, bottom = next(item.box for item in covered if item.is_replaced)
    assert np.ptp(result[(top + bottom) // 2, [left - 1, right]], axis=1).max() < 20
