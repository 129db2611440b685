"""The precision in which a classifier's file holds its weights.

Kernels and matrices take 16 bits each, or 8: they are then whole multiples of a step that each output has for itself, kept
under the name `NAME.step`. The small vectors (biases, normalisation) stay float32.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import torch
from torch import Tensor

from ..errors import CheckpointError

STEP: Final = ".step"
LEVELS: Final = 127
"""On either side of 0."""


def rounded(weights: Mapping[str, Tensor], *, small: bool) -> dict[str, Tensor]:
    """What is written; `small`: in 8 bits."""
    stored = dict(weights)
    for name, value in weights.items():
        if value.ndim < 2:
            continue
        if small:
            largest = value.abs().amax(dim=tuple(range(1, value.ndim)), keepdim=True)
            step = (largest / LEVELS).clamp_min(torch.finfo(value.dtype).tiny)
            stored |= {name: (value / step).round().to(torch.int8), name + STEP: step}
        else:
            stored[name] = value.half()
    return stored


def restored(stored: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """The weights that were written, or `CheckpointError` where steps are missing."""
    weights = dict(stored)
    for name, value in stored.items():
        if value.dtype is torch.int8:
            step = weights.pop(name + STEP, None)
            if step is None or step.shape != (*value.shape[:1], *[1] * (value.ndim - 1)):
                got = "none" if step is None else str(tuple(step.shape))
                raise CheckpointError(
                    f"steps of the classifier's {name}", expected="one for each output", got=got
                )
            weights[name] = value * step
    return weights
