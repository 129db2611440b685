"""Lists the ways in which face recognisers expect their pixels. An ONNX file does not say which is its own."""

from dataclasses import dataclass
from typing import Final

import numpy as np

from facechain.gan.real_faces.datasets import Pixels

from .similarity import Floats

RANGES: Final[dict[str, tuple[tuple[float, ...], tuple[float, ...]]]] = {
    "-1 to 1": ((127.5,), (1.0,)),
    "0 to 255": ((1.0,), (0.0,)),
    "0 to 1": ((255.0,), (0.0,)),
    "ImageNet's mean and deviation": ((58.395, 57.12, 57.375), (2.1179, 2.0357, 1.8044)),
}
"""For each range of values: by what red, green and blue are divided, and what is then subtracted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InputForm:
    """The range of values and the order of the colours that a network gets."""

    values: str = "-1 to 1"
    """A key of `RANGES`."""
    is_bgr: bool = False

    def __str__(self) -> str:
        return f"{self.values}, BGR" if self.is_bgr else self.values

    def apply(self, crop: Pixels) -> Floats:
        """Convert an RGB image (H, W, 3) to this form."""
        divisor, shift = (np.array(numbers, np.float32) for numbers in RANGES[self.values])
        scaled = np.asarray(crop / divisor - shift, dtype=np.float32)
        return scaled[..., ::-1] if self.is_bgr else scaled


INPUT_FORMS: Final = tuple(
    InputForm(values=values, is_bgr=is_bgr) for is_bgr in (False, True) for values in RANGES
)
"""All forms, the more usual ones first."""
