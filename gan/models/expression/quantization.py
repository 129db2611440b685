"""Quantise an expression classifier's weights for storage, and restore them.

Kernels and matrices are stored as float16 or int8. Int8 weights have one scale per output channel, stored as
`NAME.step`. Biases and normalisation parameters stay float32.
"""

from collections.abc import Mapping
from typing import Final

import torch
from torch import Tensor

from facechain.gan.base.errors import CheckpointError

STEP: Final = ".step"
LEVELS: Final = 127
"""Largest magnitude of an int8 weight."""


def quantize_weights(weights: Mapping[str, Tensor], *, small: bool) -> dict[str, Tensor]:
    """Shrink weights for storage: convolution kernels and matrices become float16, or int8 if `small` is True."""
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


def dequantize_weights(stored: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Convert stored int8 tensors back to floats. Raise `CheckpointError` if their scales are missing."""
    weights = dict(stored)
    for name, value in stored.items():
        if value.dtype is torch.int8:
            step = weights.pop(name + STEP, None)
            if step is None or step.shape != (*value.shape[:1], *[1] * (value.ndim - 1)):
                raise CheckpointError(
                    f"the classifier file is damaged: the scales for the 8-bit weights {name} are missing"
                )
            weights[name] = value * step
    return weights
