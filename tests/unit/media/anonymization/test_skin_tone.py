"""The skin tone comes from skin, whatever else is in front of the face."""

import numpy as np
import pytest

from facechain.media.anonymization.skin_tone import measure_tone

SKINS = [(235, 195, 175), (170, 120, 90), (75, 50, 40)]


def face(colour):
    return np.full((1, 64, 64, 3), colour, np.uint8)


@pytest.mark.parametrize("skin", SKINS)
@pytest.mark.parametrize("mask", [(120, 180, 225), (245, 245, 245), (15, 15, 15), (60, 160, 130)])
def test_a_mask_below_the_eyes_does_not_colour_the_face(skin, mask):
    crop = face(skin)
    crop[:, 37:] = mask
    assert np.abs(measure_tone(crop)[0, 1:] - skin).max() < 6


def test_a_black_and_white_face_keeps_its_grey():
    assert np.allclose(measure_tone(face(140))[0], (0, 140, 140, 140), atol=0.01)


def test_the_wall_in_front_of_a_profile_is_not_skin():
    crop = face(SKINS[1])
    crop[:, :, 37:] = (220, 190, 150)
    assert np.allclose(measure_tone(crop, np.float32([10]))[0, 1:], SKINS[1], atol=0.01)
