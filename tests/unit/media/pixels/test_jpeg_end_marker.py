"""A JPEG without its end marker is read for anonymising and cropping, but only if no pixel is missing."""

import re

import numpy as np
import pytest

from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.limits import ImageRejected
from support.photographs import file_of

NOISE = np.random.default_rng(0).integers(0, 256, (48, 64, 3), np.uint8)
KINDS = {
    "baseline": file_of(NOISE, "JPEG"),
    "grey": file_of(NOISE[..., 0], "JPEG"),
    "progressive": file_of(NOISE, "JPEG", progressive=True),
    "restarts": file_of(NOISE, "JPEG", restart_marker_rows=1),
}


@pytest.mark.parametrize("whole", KINDS.values(), ids=KINDS)
def test_all_pixels_are_read_without_the_end_marker(whole):
    for missing in (1, 2):
        assert np.array_equal(read_bare(whole[:-missing]).rgb, read_bare(whole).rgb)


@pytest.mark.parametrize("whole", KINDS.values(), ids=KINDS)
def test_a_file_that_lacks_pixels_is_refused_wherever_it_ends(whole):
    markers = list(re.finditer(rb"\xff[\xc4\xd0-\xd7\xda]", whole))
    ends = {len(whole) // 2, len(whole) - 12, *(at for marker in markers for at in marker.span())}
    for end in ends:
        with pytest.raises(ImageRejected):
            read_bare(whole[:end])


def test_the_decoder_for_hashing_still_needs_the_end_marker():
    with pytest.raises(ImageRejected):
        next(read_frames(KINDS["progressive"][:-2]))
