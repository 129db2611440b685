"""Scores how much each place in an image looks like an upright face, without PyTorch and without a download.

The template is a linear filter over four maps of local contrast and edge direction. It covers the brows, eyes, nose
and mouth, and was fitted to the built-in generator's portraits by `tests/bench/fit_face_template.py`. It is much
weaker than a face detector, but its errors average out over a set of images, which is all that `framing_check` needs.
"""

from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

import cv2
import numpy as np
from PIL import Image

from facechain.media.faces.alignment import Array

from .decode_image import Pixels

TEMPLATE_FILE: Final = Path(__file__).parents[1] / "assets" / "face-template.npy"
TEMPLATE_SIDE: Final = 20
CROP_SIDE: Final = 32
"""The side to which an aligned crop is scaled so that its face fits the template."""
SEARCH_SIDES: Final = (16, 18, 20, 22, 24, 26, 28, 30, 32, 35, 38, 42, 46, 51, 57, 64)
"""The sides to which an image is scaled. They find faces from half to twice as large as in an aligned crop."""
BORDER: Final = 4
"""How far the template may reach beyond the image, in pixels."""


def face_scores(image: Pixels) -> Array:
    """Return a score for each of the `places` in the central square of an RGB or greyscale image.

    A face scores about 0.5 at its own place and size, and the best place in an image without one about 0.3.
    """
    grey = Image.fromarray(image).convert("F")
    maps = [features(square) for square in _scaled(grey)]
    return np.concatenate([correlate(of_side, _template()).ravel() for of_side in maps])


@cache
def places() -> Array:
    """Return (x, y, log of the size) for each score.

    x and y are the template's centre, in shares of the square's side. The size is 1 for the face of an aligned crop.
    """
    rows = []
    for side in SEARCH_SIDES:
        y, x = (np.indices((side + 2 * BORDER - TEMPLATE_SIDE + 1,) * 2) - BORDER + TEMPLATE_SIDE / 2) / side
        rows.append(np.dstack([x, y, np.full(x.shape, np.log(CROP_SIDE / side))]).reshape(-1, 3))
    return np.concatenate(rows)


def features(grey: Array) -> Array:
    """Return four maps (H, W, 4) of a greyscale image, which hardly depend on its light, with a border of zeros.

    They are the local contrast, two components of the direction of edges, and the strength of edges.
    """
    levels = np.sqrt(grey.clip(0, 255) + 8)
    across, down = cv2.Sobel(levels, -1, 1, 0, ksize=1), cv2.Sobel(levels, -1, 0, 1, ksize=1)
    energy = across * across + down * down + 1e-9
    edges = np.sqrt(energy / (_blur(energy, 2) + 0.05)).clip(0, 1.5)
    contrast = levels - _blur(levels, 1.5)
    contrast = (contrast / np.sqrt(_blur(contrast * contrast, 2) + 0.01)).clip(-1.5, 1.5)
    upright, slanted = (across * across - down * down) / energy, 2 * across * down / energy
    maps = _blur(np.dstack([contrast, edges * upright, edges * slanted, edges - _blur(edges, 3)]), 0.6)
    return np.asarray(cv2.copyMakeBorder(maps, BORDER, BORDER, BORDER, BORDER, cv2.BORDER_CONSTANT))


def correlate(maps: Array, template: Array) -> Array:
    """Slide a template over the feature maps. At these sizes, a matrix product is much faster than OpenCV's transform."""
    height, width, depth = maps.shape
    down, across = height - TEMPLATE_SIDE + 1, width - TEMPLATE_SIDE + 1
    strips = _view(maps, (height, across, TEMPLATE_SIDE * depth), (width * depth, depth, 1))
    by_row = template.reshape(TEMPLATE_SIDE, -1) @ strips.reshape(-1, TEMPLATE_SIDE * depth).T
    # Each row of the template meets the image one row lower than the one before.
    lowered = _view(by_row, (TEMPLATE_SIDE, down, across), ((height + 1) * across, across, 1))
    return np.asarray(lowered.sum(axis=0))


def _view(values: Array, shape: tuple[int, ...], steps: tuple[int, ...]) -> Array:
    """Return an array whose axes advance by `steps` elements of `values`. It is made much faster than a sliding window."""
    strides = [step * values.itemsize for step in steps]
    return np.ndarray(shape, values.dtype, np.ascontiguousarray(values), strides=strides)


def _scaled(grey: Image.Image) -> Iterator[Array]:
    full = min(grey.size)
    left, top = (grey.width - full) // 2, (grey.height - full) // 2
    square = grey.crop((left, top, left + full, top + full))
    if full > 2 * SEARCH_SIDES[-1]:
        square = square.resize((2 * SEARCH_SIDES[-1],) * 2, Image.Resampling.BICUBIC)
    return (np.asarray(square.resize((side, side), Image.Resampling.BICUBIC)) for side in SEARCH_SIDES)


def _blur(values: Array, deviation: float) -> Array:
    return np.asarray(cv2.GaussianBlur(values, (0, 0), deviation))


@cache
def _template() -> Array:
    return np.asarray(np.load(TEMPLATE_FILE, allow_pickle=False), np.float32)
