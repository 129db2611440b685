"""Spatially averaged EfficientNet features from several depths, which moment-matching training compares."""

from __future__ import annotations

import torch
from torch import Tensor, nn
from torch.nn import functional

from .efficientnet import PROJECT, fuse_block, fused, normalized, open_efficientnet

TAPPED_BLOCKS = (3, 6, 8, 10, 12, 14, 16, 18)
"""The EfficientNet blocks (out of 21) whose activations are used as features.

Each block is read before its last convolution, where it has the most channels.
"""


class PooledFeatures(nn.Module):
    """Maps images in [-1, 1], upscaled to `side`, to the channel means (N, 6272) of a frozen EfficientNet-Lite1.

    Evaluation uses EfficientNet-Lite0, which has different weights.

    Raises:
        MissingPackageError: its code or weights are not installed.
    """

    def __init__(self, side: int) -> None:
        super().__init__()
        network, _ = open_efficientnet(1, side=side, extra="perceptual")
        parts = dict(network.named_children())
        self._side = side
        self._tapped: list[Tensor] = []
        blocks = list(parts["_blocks"].children())
        for number, block in enumerate(blocks):
            projection = fuse_block(block)[PROJECT]
            if number in TAPPED_BLOCKS:
                projection.register_forward_pre_hook(self._tap)
        stem, head = fused(parts["_conv_stem"], parts["_bn0"]), fused(parts["_conv_head"], parts["_bn1"])
        self.body = nn.Sequential(stem, nn.ReLU6(), *blocks, head, nn.ReLU6())
        self.requires_grad_(requires_grad=False).to(memory_format=torch.channels_last)

    def _tap(self, _: nn.Module, inputs: tuple[Tensor, ...]) -> None:
        self._tapped.append(inputs[0].mean(dim=(2, 3)))

    def forward(self, images: Tensor) -> Tensor:
        """Return one feature vector per image: the mean of each channel, in selected blocks and the last layer."""
        large = functional.interpolate(images.add(1).div(2), size=self._side, mode="bicubic", antialias=True)
        shown = normalized(large.clamp(0, 1))
        self._tapped.clear()
        last = self.body(shown.contiguous(memory_format=torch.channels_last))
        return torch.cat([*self._tapped, last.mean(dim=(2, 3))], dim=1)
