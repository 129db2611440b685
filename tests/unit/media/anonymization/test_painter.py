"""The shipped face painter: what of a real face reaches its output, and whether it follows the steering values."""

import json
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pytest

from facechain.media.anonymization.painter import (
    SHIPPED_MODEL,
    FacePainter,
    shipped_painter,
)
from facechain.media.anonymization.skin_tone import measure_tone
from facechain.media.faces.crop_geometry_and_attributes import CROP, SKIN, VALUES, rounded
from facechain.system.errors import ConfigError

MASK = shipped_painter().model.mask[CROP]
OLD_MODEL = Path(__file__).parents[3] / "released" / "4f1e3ac" / "anonymizer"
USUAL = dict.fromkeys(VALUES, 0.0) | {"red": 200, "green": 150, "blue": 125}


def values_of(count, **changes):
    return np.tile(np.array(list((USUAL | changes).values()), dtype=np.float32), (count, 1))


def rng(seed=0):
    return np.random.default_rng(seed)


@pytest.fixture(scope="module")
def painter():
    return FacePainter()


@pytest.fixture(scope="module")
def crops(painter):
    return painter.synthesize(values_of(8, smile=1), rng=rng(1))


@pytest.fixture(scope="module", params=["other faces", "noise"])
def swapped(request, painter, crops):
    """The same surroundings with something else inside the mask."""
    other = painter.synthesize(values_of(8, male=1, glasses=1, yaw=4, red=120, green=80, blue=60), rng=rng(2))
    if request.param == "noise":
        other = rng(3).integers(256, size=crops.shape, dtype=np.uint8)
    return np.where(MASK[..., None], other, crops)


@pytest.mark.slow
def test_the_face_reaches_the_output_only_through_the_steering_values(painter, crops, swapped):
    replaced = painter.replace(crops, rng=rng())
    assert np.array_equal(replaced, painter.paint(swapped, painter.describe(crops), rng=rng()))
    assert not np.array_equal(replaced, painter.replace(swapped, rng=rng()))


def test_the_face_does_not_reach_the_output_in_blind_mode(painter, crops, swapped):
    first, second = (painter.replace(given, blind=True, rng=rng()) for given in (crops, swapped))
    assert np.array_equal(first, second)


def test_steering_values_are_coarse(painter, swapped):
    values = painter.describe(swapped)
    assert not (values[:, SKIN] % 5).any()
    every = rounded(np.linspace(-300, 300, 60_001, dtype=np.float32)[:, None].repeat(len(VALUES), axis=1))
    assert [len(set(column)) for column in every.T] == [25, 5, 21, 52, 52, 52, 4, 2, 2, 7]


def test_only_the_mask_changes(painter, crops):
    given = crops.copy()
    changed = (painter.replace(given, rng=rng()) != crops).any(axis=(0, 3))
    assert np.array_equal(changed, MASK)
    assert np.array_equal(given, crops)


def test_a_face_has_no_halo_against_a_plain_background(painter):
    plain = np.full((8, 64, 64, 3), 190, np.uint8)
    painted = painter.paint(plain, values_of(8, yaw=3, red=150, green=100, blue=80), rng=rng())
    beside_cheeks = painted[:, :, np.r_[:17, 47:64]]
    assert beside_cheeks.mean(axis=3).max() <= 191


def test_each_call_paints_another_face(painter, crops):
    first, second = (painter.replace(crops).astype(int) for _ in range(2))
    assert np.abs(first - second)[:, MASK].mean() > 5


@pytest.mark.parametrize("skin", [(235, 190, 170), (170, 120, 90), (95, 60, 45)])
def test_faces_have_the_skin_tone_asked_for(painter, skin):
    values = values_of(8)
    values[:, SKIN] = skin
    assert np.abs(measure_tone(painter.synthesize(values, rng=rng()))[:, 1:] - skin).mean() < 8


@pytest.mark.parametrize(
    "name, low, high",
    [
        ("smile", 0, 1),
        ("male", 0, 1),
        ("glasses", 0, 1),
        ("older", -1, 1),
        ("yaw", -4, 4),
        ("light", -0.2, 0.2),
    ],
)
def test_faces_follow_the_steering_values(painter, name, low, high):
    column = VALUES.index(name)
    first, second = (
        painter.describe(painter.synthesize(values_of(12, **{name: value}), rng=rng()))[:, column].mean()
        for value in (low, high)
    )
    assert second - first > 0.6 * (high - low)


def test_the_shipped_record_is_that_of_the_shipped_model(painter):
    assert json.loads((SHIPPED_MODEL / "training.json").read_text())["model_digest"] == painter.digest


def test_threads_may_share_a_painter(painter, crops):
    def work(seed):
        return painter.replace(crops[seed : seed + 2], rng=rng(seed))

    with ThreadPoolExecutor(4) as pool:
        assert np.array_equal(list(pool.map(work, range(6))), list(map(work, range(6))))


def test_no_crops_give_no_crops(painter, crops):
    assert painter.replace(crops[:0]).shape == painter.synthesize(values_of(0)).shape == (0, 64, 64, 3)


def test_wrong_arrays_are_refused(painter, crops):
    with pytest.raises(ValueError, match="crops must be uint8"):
        painter.replace(crops[:, :32])
    with pytest.raises(ValueError, match="must be finite"):
        painter.paint(crops, values_of(8, yaw=np.nan))


@pytest.mark.parametrize("name", shipped_painter().model.FILES)
def test_a_damaged_or_missing_model_file_is_reported(tmp_path, name):
    folder = shutil.copytree(SHIPPED_MODEL, tmp_path / "model")
    for length in (20, 0):
        (folder / name).write_bytes((folder / name).read_bytes()[:length])
        with pytest.raises(ConfigError, match="is damaged"):
            FacePainter(folder)
    (folder / name).unlink()
    with pytest.raises(ConfigError, match=f"cannot read .*{name}"):
        FacePainter(folder)


def test_painting_loads_no_torch():
    code = (
        "import sys, numpy; from facechain.media.anonymization.painter import FacePainter; "
        "FacePainter().replace(numpy.zeros((1, 64, 64, 3), 'uint8')); print({'torch', 'onnx'} & set(sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "set()\n"


def test_the_surroundings_do_not_shape_eyes_nose_and_mouth(painter, crops):
    """Otherwise the painter could guess the person from hair, ears and background."""
    values, inner = values_of(8, smile=1), (slice(None), slice(30, 53), slice(23, 41))
    other = painter.synthesize(values_of(8, male=1, red=90, green=60, blue=45), rng=rng(2))
    first, elsewhere = (
        painter.paint(given, values, rng=rng())[inner].astype(int) for given in (crops, other)
    )
    stranger = painter.paint(crops, values, rng=rng(1))[inner]
    assert np.abs(first - elsewhere).mean() < np.abs(first - stranger).mean() / 4


def test_a_model_folder_of_4f1e3ac_still_paints():
    old = FacePainter(OLD_MODEL)
    assert old.digest == json.loads((OLD_MODEL / "training.json").read_text())["model_digest"]
    serious, smiling = (old.synthesize(values_of(8, smile=smile), rng=rng()) for smile in (0, 1))
    assert (old.describe(smiling) - old.describe(serious))[:, VALUES.index("smile")].mean() > 0.6
    assert np.array_equal((old.replace(smiling, rng=rng()) != smiling).any(axis=(0, 3)), old.model.mask[CROP])


def test_a_model_of_4f1e3ac_sees_all_the_surroundings_of_its_smaller_mask(crops):
    old, seen = FacePainter(OLD_MODEL), []
    old.model.paint = lambda surroundings, *_: seen.append(surroundings[CROP]) or surroundings
    old.paint(crops, values_of(8))
    outside = ~old.model.mask[CROP]
    assert np.array_equal(np.stack(seen)[:, outside], crops[:, outside])
