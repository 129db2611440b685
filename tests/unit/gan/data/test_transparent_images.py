"""Training drops transparency, so the user is warned of the pixels that it hides."""

import numpy as np
import pytest
from PIL import Image

from facechain.gan.data.datasets import open_dataset
from facechain.gan.model.config import PrivacyUnit
from facechain.gan.privacy.dataset_warnings_before_training import data_warnings


@pytest.mark.parametrize(
    "mode, corner_alpha, transparent_colour, is_warned",
    [
        ("RGBA", 0, None, True),
        ("LA", 128, None, True),
        ("P", None, 0, True),
        ("RGB", None, (0, 0, 0), True),
        ("I;16", None, 0, True),
        ("RGBA", 254, None, False),
        ("P", None, 200, False),
        ("RGB", None, None, False),
    ],
)
def test_only_visibly_transparent_pixels_bring_a_warning(
    mode, corner_alpha, transparent_colour, is_warned, tmp_path
):
    image = Image.new(mode, (16, 16))
    if corner_alpha is not None:
        alpha = np.full((16, 16), 255, np.uint8)
        alpha[-1, -1] = corner_alpha
        image.putalpha(Image.fromarray(alpha))
    if mode == "P":
        image.putpalette(bytes(range(256)) * 3)
    image.save(tmp_path / "cut out.png", transparency=transparent_colour)
    faces = open_dataset(tmp_path, resolution=8)
    warnings = " ".join(data_warnings(faces, PrivacyUnit.NONE))
    assert ("such as cut out.png" in warnings) == is_warned
    assert "cut out" not in str(faces.census.facts())
