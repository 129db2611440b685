"""The framing check tells sets that can be compared from those that cannot, and is quiet for honest users."""

import numpy as np
import pytest

from facechain.gan.real_faces.framing_check import (
    ALIGNED,
    framing_difference,
    measure_framing,
    share_without_close_up,
)
from support.faces import made_faces
from support.framed_faces import celeba_frame, crops, framed, wide_frame

pytestmark = pytest.mark.slow
pytest.importorskip("torch")

PATTERNS = made_faces(people=8, per_person=1, side=32).images


def test_the_place_and_size_of_the_faces_are_measured():
    found = measure_framing([framed(face, (48, 48), 4, 12, 32) for face in crops()[:16]])
    assert found.centre == pytest.approx((4 + 12j + 32 * ALIGNED.centre) / 48, abs=0.015)
    assert found.size == pytest.approx(32 / 48, rel=0.05)
    assert measure_framing(PATTERNS) is None


@pytest.mark.parametrize(
    "reframe",
    [celeba_frame, wide_frame, lambda face: face[8:, 4:28], lambda face: np.roll(face, 4, axis=1)],
    ids=["celeba", "wide", "tight", "shifted"],
)
def test_another_framing_is_noticed_even_in_four_images(reframe):
    assert framing_difference([[reframe(face) for face in crops()[:4]]], ALIGNED)


def test_small_batches_of_aligned_faces_raise_no_alarm():
    assert [framing_difference([batch], ALIGNED) for batch in np.split(crops()[:24], 6)] == [None] * 6


def test_a_set_that_mixes_framings_or_is_loosely_aligned_is_noticed():
    mixed = [*crops()[:16], *map(wide_frame, crops()[16:24])]
    assert "framed differently from the others" in framing_difference([mixed], ALIGNED)
    offsets = np.random.default_rng(0).integers(-3, 4, (32, 2))
    loose = [np.roll(face, offset, (0, 1)) for face, offset in zip(crops(), offsets, strict=False)]
    assert "less precisely" in framing_difference([loose], ALIGNED)


def test_training_data_counts_as_comparable_unless_the_generator_clearly_draws_elsewhere():
    assert framing_difference([PATTERNS], PATTERNS)
    assert framing_difference([PATTERNS], PATTERNS, is_training_data=True) is None
    assert framing_difference([PATTERNS], crops()[:8], is_training_data=True)


def test_close_ups_are_told_from_whole_photographs():
    faces = crops()[:8]
    assert share_without_close_up(faces) is None
    assert share_without_close_up([face[8:, 4:28, 1] for face in faces]) is None
    assert share_without_close_up([framed(face, (100, 75), 32, 10, 32) for face in faces]) > 0.5
