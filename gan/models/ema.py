"""Keeps an exponential moving average of a generator's weights.

Its half-life is given as a number of training images, rather than of steps.
"""

import copy

import torch
from torch import Tensor, nn


class AveragedModel:
    """Keeps a frozen copy of a module, whose weights are an exponential moving average of the module's.

    Args:
        module: the network whose weights are averaged. It is never changed.
        half_life_images: the number of training images after which old weights count half. With 0, the newest
            weights are copied without averaging.
        ramp: limits the half-life early in training to this share of the images seen so far.
    """

    def __init__(self, module: nn.Module, *, half_life_images: int, ramp: float) -> None:
        self.module = copy.deepcopy(module).eval().requires_grad_(requires_grad=False)
        self._half_life_images = half_life_images
        self._ramp = ramp

    def decay(self, images_seen: int, batch: int) -> float:
        """Return the weight that the old average keeps after one training step of `batch` images."""
        half_life = min(self._half_life_images, self._ramp * images_seen)
        if half_life <= 0:
            return 0.0
        return float(0.5 ** (batch / half_life))

    @torch.no_grad()
    def update(self, module: nn.Module, *, images_seen: int, batch: int) -> None:
        """Move the averaged weights towards those of `module`. Buffers, such as batch-norm statistics, are copied."""
        weight = 1.0 - self.decay(images_seen, batch)
        averaged: list[Tensor] = list(self.module.parameters())
        current: list[Tensor] = list(module.parameters())
        torch._foreach_lerp_(averaged, current, weight)
        for kept, latest in zip(self.module.buffers(), module.buffers(), strict=True):
            kept.copy_(latest)
