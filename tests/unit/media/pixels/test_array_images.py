"""Arrays and tensors give the same image in every layout in which pipelines return them."""

import numpy as np
import pytest
from PIL import Image

from facechain.media.errors import MarkError
from facechain.media.marks.encode_image import plain_image

RGB = np.random.default_rng(1).integers(0, 256, (6, 8, 3), np.uint8)
FIRST = RGB.transpose(2, 0, 1)


@pytest.mark.parametrize("given", [RGB, RGB[None], FIRST, FIRST[None] / 255, [RGB], [Image.fromarray(RGB)]])
def test_each_layout_gives_the_same_image(given):
    assert np.array_equal(plain_image(given), RGB)


def test_one_channel_is_grey_and_an_ambiguous_shape_has_its_channels_last():
    assert np.array_equal(np.asarray(plain_image(FIRST[None, :1]))[..., 2], FIRST[0])
    assert np.array_equal(plain_image(RGB[:3]), RGB[:3])


@pytest.mark.slow
def test_a_tensor_may_be_of_any_float_type_and_part_of_a_graph():
    torch = pytest.importorskip("torch")
    batch = (torch.tensor(FIRST[None].copy()) / 255).requires_grad_()
    for kind in (torch.bfloat16, torch.float16, torch.float32):
        assert np.abs(np.asarray(plain_image(batch.to(kind)), int) - RGB).max() <= 1
    assert np.array_equal(plain_image(torch.tensor(FIRST.copy())), RGB)


@pytest.mark.parametrize(
    "given, words",
    [
        (np.stack([FIRST] * 2), "a batch of 2 images.*; mark each"),
        ([RGB] * 3, "a batch of 3"),
        (FIRST / 127.5 - 1, "scale them"),
        (np.zeros((5, 6, 7)), r"\(5, 6, 7\)"),
        ([], "type list"),
    ],
)
def test_what_is_not_one_image_is_named(given, words):
    with pytest.raises(MarkError, match=words):
        plain_image(given)
