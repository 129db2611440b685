"""The self-attention layer, the weight initialisation and the small building blocks that the networks share."""

from itertools import pairwise

import torch
from torch import Tensor, nn

from .config import Init

RGB = 3
ATTENTION_REDUCTION = 8
DCGAN_STD = 0.02
LEAK = 0.2
SCORE_RANGE = 40.0
"""In float32 training on a CPU, no attention score is further than this below the highest of its row.

Lower scores give weights that are too small to change a sum. They also give subnormal numbers, with which a CPU
computes many times more slowly.
"""


class SelfAttention(nn.Module):
    """Self-attention over all positions of a feature map (Zhang et al. 2019).

    The result is multiplied by a learned factor, which starts at 0, and added to the input.
    """

    def __init__(self, channels: int) -> None:
        super().__init__()
        inner = max(1, channels // ATTENTION_REDUCTION)
        self.query = nn.Conv2d(channels, inner, 1)
        self.key = nn.Conv2d(channels, inner, 1)
        self.value = nn.Conv2d(channels, channels, 1)
        self.gate = nn.Parameter(torch.zeros(()))

    def forward(self, images: Tensor) -> Tensor:
        count, channels, height, width = images.shape
        query = self.query(images).flatten(2).transpose(1, 2)
        key = self.key(images).flatten(2).transpose(1, 2)
        value = self.value(images).flatten(2).transpose(1, 2)
        scores = query @ key.transpose(1, 2)
        if self.training and scores.is_cpu and scores.dtype == torch.float32:
            detached = scores.detach()  # shares their memory, so gradients pass the floor unchanged
            detached.clamp_min_(detached.amax(dim=-1, keepdim=True) - SCORE_RANGE)
        weights: Tensor = torch.softmax(scores, dim=-1).to(value.dtype)
        mixed = (weights @ value).transpose(1, 2).reshape(count, channels, height, width)
        added: Tensor = images + self.gate.to(images.dtype) * mixed
        return added


def initialize(root: nn.Module, kind: Init, *, leak: float) -> None:
    """Randomly initialise the weights of all convolutions and linear layers in `root`, and zero their biases.

    `kind` selects DCGAN's normal distribution or Kaiming initialisation. The latter uses `leak`, the negative
    slope of the network's leaky ReLUs.
    """
    for module in root.modules():
        if not isinstance(module, nn.Conv2d | nn.ConvTranspose2d | nn.Linear):
            continue
        if kind is Init.DCGAN:
            nn.init.normal_(module.weight, 0.0, DCGAN_STD)
        else:
            nn.init.kaiming_normal_(module.weight, a=leak, nonlinearity="leaky_relu")
        if module.bias is not None:
            nn.init.zeros_(module.bias)


def activated(layer: nn.Conv2d | nn.Linear) -> nn.Sequential:
    """Return the layer, initialised for a leaky ReLU and followed by one."""
    nn.init.kaiming_normal_(layer.weight, a=LEAK)
    return nn.Sequential(layer, nn.LeakyReLU(LEAK, inplace=True))


def zeroed(layer: nn.Conv2d) -> nn.Conv2d:
    """Return the layer with all its parameters set to 0, so that it adds nothing until it is trained."""
    for parameter in layer.parameters():
        nn.init.zeros_(parameter)
    return layer


def same_size(before: int, after: int) -> nn.Sequential:
    """Return an activated 3 x 3 convolution that keeps the resolution."""
    return activated(nn.Conv2d(before, after, 3, 1, 1))


def halvings(*widths: int) -> list[nn.Module]:
    """Return convolution layers that each halve the resolution. `widths` are the successive channel counts.

    The kernels are 4 x 4, which covers every pixel equally often. 3 x 3 would leave a checkerboard pattern in
    the gradients.
    """
    return [activated(nn.Conv2d(a, b, 4, 2, 1)) for a, b in pairwise(widths)]
