"""Chooses the random part of a portrait that a judging network sees in one training step.

A network that always sees the whole image is fooled by fine patterns that work at one position and scale only. They
look like a crust. With a random crop, zoom and mirror, only features of real photographs fool it reliably
(Zhao et al. 2020).
"""

from dataclasses import dataclass
from typing import Final

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.models.portrait_code import SIDE

VIEW_SIDE: Final = 120
"""A view is scaled to this many pixels a side, unless a network needs another size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class View:
    """A square of a portrait, which may be mirrored."""

    top: int
    left: int
    side: int
    is_mirrored: bool

    def of(self, images: Tensor, *, size: int = VIEW_SIDE) -> Tensor:
        """Return this part of images (N, C, SIDE, SIDE), scaled to `size`. Gradients pass through."""
        part = images[..., self.top : self.top + self.side, self.left : self.left + self.side]
        scaled = functional.interpolate(part.flip(3) if self.is_mirrored else part, size, mode="bicubic")
        return scaled.contiguous(memory_format=torch.channels_last)


def random_view(rng: np.random.Generator, *, smallest: int) -> View:
    """Return a view with a side of at least `smallest` pixels.

    It touches each edge of the image a quarter of the time. At uniform positions, the corners would rarely be judged.
    """
    side = int(rng.integers(smallest, SIDE + 1))
    top, left = (round(share * (SIDE - side)) for share in rng.uniform(-0.5, 1.5, 2).clip(0, 1).tolist())
    return View(top=top, left=left, side=side, is_mirrored=bool(rng.integers(2)))
