"""Checks that a generator's output is in the range [-1, 1], using sample images.

An ONNX file does not state its range. Values in [0, 1] would give washed-out images, and values in [0, 255] white
ones. They are not rescaled, because every auditor would then have to make the same guess.
"""

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import CheckpointError

FAR_OUTSIDE: Final = 2.5
OUTSIDE: Final = 1.5
"""Larger magnitudes are suspicious. A network without a final tanh, such as StyleGAN2, overshoots by less."""
OUTLIER_SHARE: Final = 0.1
"""The share of all values that may exceed `OUTSIDE` without a warning, and `FAR_OUTSIDE` without a refusal."""
DARK: Final = -0.25
BRIGHT: Final = 0.75
"""Faces have dark parts. Bright values without dark ones suggest a range of [0, 1] that is not clamped."""
DARK_SHARE: Final = 0.002
"""The share of all values that must be dark, so that a few outliers do not count."""
_ROUNDING: Final = 1e-3
_ADVICE: Final = (
    "rescale the output before you export it: x * 2 - 1 for [0, 1], or x / 127.5 - 1 for [0, 255]"
)

_log = logging.getLogger(__name__)


def check_value_range(trials: Iterable[NDArray[np.float32]], path: Path) -> None:
    """Check that a generator's sample images have values in [-1, 1].

    Batches of images are read from `trials` until they confirm that range. If they never do, and the values
    look suspicious but are not clearly wrong, a warning is logged.

    Raises:
        CheckpointError: the generator `path` clearly has another range.
    """
    low, high, shares = np.inf, -np.inf, []
    for images in trials:
        low, high = min(low, float(images.min())), max(high, float(images.max()))
        sizes = np.abs(images)
        shares.append([(sizes > FAR_OUTSIDE).mean(), (sizes > OUTSIDE).mean(), (images < DARK).mean()])
        far_outside, outside, dark = np.mean(shares, axis=0)
        if outside <= OUTLIER_SHARE and dark >= DARK_SHARE:
            return
    message = (
        f"{path} returns values from {low:.2f} to {high:.2f}, but they must be in [-1, 1], with -1 for black"
    )
    if far_outside > OUTLIER_SHARE or low > -_ROUNDING:
        raise CheckpointError(message, advice=_ADVICE)
    if outside > OUTLIER_SHARE or high > BRIGHT:
        _log.warning("warning: %s. If the images look wrong, %s", message, _ADVICE)
