import numpy as np
import pytest

from facechain.media.pixels.copies import GROUND, CopyOptions, make_copy
from facechain.system.errors import ConfigError

IMAGE = np.random.default_rng(1).integers(0, 256, (16, 32, 3), dtype=np.uint8)


def test_border_keeps_the_pixels_in_the_centre_of_a_plain_ground():
    copy = make_copy(IMAGE, options=CopyOptions(border=True))
    assert copy.shape == (32, 64, 3)
    assert np.array_equal(copy[8:24, 16:48], IMAGE)
    copy[8:24, 16:48] = GROUND
    assert (copy == GROUND).all()


@pytest.mark.parametrize("border", [False, True])
@pytest.mark.parametrize("size, shape", [(1, (1, 1)), (7, (4, 7)), (16, (8, 16)), (100, (50, 100))])
def test_size_is_the_longer_side_with_the_border(border, size, shape):
    assert make_copy(IMAGE, options=CopyOptions(border=border, size=size)).shape == (*shape, 3)


@pytest.mark.parametrize("border", [False, True])
@pytest.mark.parametrize("size", [None, 31, 32, 64])
def test_changes_says_whether_the_pixels_differ(border, size):
    options = CopyOptions(border=border, size=size)
    assert options.changes(32, 16) != np.array_equal(make_copy(IMAGE, options=options), IMAGE)


@pytest.mark.parametrize("size", [0, -1, 4097])
def test_size_out_of_range_is_refused(size):
    with pytest.raises(ConfigError, match="the size"):
        CopyOptions(size=size)
