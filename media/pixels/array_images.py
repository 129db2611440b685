"""Converts the arrays and tensors that image pipelines return to PIL images, without importing their libraries."""

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.media.errors import MarkError

_CHANNELS: Final = (1, 3, 4)


def image_of(given: object) -> Image.Image:
    """Return the one image in a PIL image, an array or a tensor, or in a batch or list of one.

    An array has the shape (height, width), or 1, 3 or 4 channels as its first or last axis. It holds uint8, or
    floats from 0 to 1. A PyTorch tensor may be on any device, and of any float type such as bfloat16.

    Raises:
        MarkError: the input is of another type, shape or range, or holds several images.
    """
    if isinstance(given, list | tuple) and given:
        _check_single(len(given))
        given = given[0]
    if isinstance(given, Image.Image):
        return given
    samples = _channels_last(_to_numpy(given))
    if samples.dtype.kind == "f":
        low, high = float(samples.min()), float(samples.max())
        if not -0.5 < low <= high < 1.5:  # decoders overshoot a little; other scales and NaN are mistakes
            raise MarkError(
                f"the array's values are out of range ({low:g} to {high:g})",
                advice="scale them to the range 0 to 1",
            )
        samples = np.rint(samples.clip(0, 1).astype(np.float32) * 255).astype(np.uint8)
    if samples.dtype != np.uint8:
        raise MarkError(f"the array's type {samples.dtype} is not supported", advice="use uint8 or floats")
    return Image.fromarray(np.ascontiguousarray(samples))


def _to_numpy(given: Any) -> NDArray[Any]:
    if not hasattr(given, "__array__"):
        raise MarkError(
            f"a value of type {type(given).__name__} cannot be marked",
            advice="pass a PIL image, an array or the bytes of an image file",
        )
    try:
        if hasattr(given, "detach"):  # PyTorch
            given = given.detach().cpu()
            given = given.float() if given.is_floating_point() else given
        samples = np.asarray(given)
    except (TypeError, RuntimeError) as error:
        raise MarkError(f"cannot read the array: {error}") from error
    return samples.astype(np.float32) if samples.dtype.name == "bfloat16" else samples


def _channels_last(samples: NDArray[Any]) -> NDArray[Any]:
    """Return the samples of one image in the shape (height, width) or (height, width, 3 or 4)."""
    shape = samples.shape
    if samples.ndim == 4 and samples.size:
        _check_single(len(samples))
        samples = samples[0]
    if samples.ndim == 3 and samples.shape[2] not in _CHANNELS and samples.shape[0] in _CHANNELS:
        samples = samples.transpose(1, 2, 0)
    if samples.ndim == 3 and samples.shape[2] == 1:
        samples = samples[..., 0]
    if not samples.size or not (samples.ndim == 2 or (samples.ndim == 3 and samples.shape[2] in _CHANNELS)):
        raise MarkError(
            f"the array is not a single image: its shape is {shape}, not (height, width, channels) or "
            "(channels, height, width)"
        )
    return samples


def _check_single(count: int) -> None:
    if count != 1:
        raise MarkError(
            f"the input is a batch of {count} images, not a single image", advice="mark each image separately"
        )
