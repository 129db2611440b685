import numpy as np
import pytest

from facechain.gan.base.errors import TrainingDivergedError
from facechain.gan.training.collapse import CollapseWatch, Distinctness, variety
from support.faces import made_faces

REAL = made_faces(people=16, per_person=2).images
ONE_FACE = np.repeat(REAL[:1], 32, axis=0)


def test_variety_is_the_mean_deviation_between_images() -> None:
    pair = np.stack([np.full((2, 2, 3), 10, np.uint8), np.full((2, 2, 3), 30, np.uint8)])
    assert variety(pair) == 10
    assert variety(ONE_FACE) == 0


def test_the_same_face_at_two_checkpoints_in_a_row_ends_the_run() -> None:
    watch = CollapseWatch(variety(REAL), grace_images=100)
    assert watch.check_samples(ONE_FACE, images_seen=100) == 0
    assert watch.check_samples(ONE_FACE, images_seen=101) == 0
    with pytest.raises(TrainingDivergedError, match="collapsed after 102 images"):
        watch.check_samples(ONE_FACE, images_seen=102)


FACES = made_faces(people=64, per_person=1, side=32).images
DRAW = np.random.default_rng(0)
IS_BACKGROUND = (np.hypot(*(np.mgrid[:32, :32] - 15.5)) > 12)[..., None]


def levels(images):
    return (images + DRAW.normal(0, 4, FACES.shape)).clip(0, 255).astype(np.uint8)


@pytest.mark.parametrize(
    "images",
    [
        pytest.param(FACES[[0] * 64], id="one face"),
        pytest.param(levels(FACES[DRAW.integers(8, size=64)]), id="eight faces"),
        pytest.param(
            levels(FACES[0] * DRAW.uniform(0.5, 1.2, (64, 1, 1, 1)) + DRAW.uniform(-50, 50, (64, 1, 1, 3))),
            id="one face in varying light",
        ),
        pytest.param(np.where(IS_BACKGROUND, FACES, FACES[0]), id="one face on many backgrounds"),
        pytest.param(np.zeros_like(FACES), id="black"),
    ],
)
def test_a_few_faces_are_found_with_or_without_real_ones(images):
    assert Distinctness.of(images).is_low()
    assert Distinctness.of(images).is_low(Distinctness.of(FACES))


@pytest.mark.parametrize("background", [None, 0, 255])
def test_different_faces_pass_even_on_one_background(background):
    images = FACES if background is None else np.where(IS_BACKGROUND, np.uint8(background), FACES)
    assert not Distinctness.of(images).is_low()


def test_faces_as_alike_as_the_real_ones_pass():
    alike = (0.8 * FACES[0] + 0.2 * FACES).astype(np.uint8)
    assert Distinctness.of(alike[:32]).is_low()
    assert not Distinctness.of(alike[:32]).is_low(Distinctness.of(alike[32:]))


def test_one_checkpoint_that_recovers_is_forgiven() -> None:
    watch = CollapseWatch(variety(REAL), grace_images=0)
    watch.check_samples(ONE_FACE, images_seen=1)
    assert 0.5 < watch.check_samples(REAL[::2], images_seen=2) < 1.5
    watch.check_samples(ONE_FACE, images_seen=3)
