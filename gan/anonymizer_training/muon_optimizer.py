"""Implements Muon (Jordan et al. 2024), an optimiser that orthogonalises its momentum before each step.

`torch.optim.Muon` is not used, because it accepts only matrices and not convolution kernels. It also computes
in bfloat16, which is slow on most CPUs.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import torch
from torch import Tensor, nn

_POLYNOMIAL: Final = (3.4445, -4.7750, 2.0315)
"""Coefficients of the Newton-Schulz iteration that moves all singular values towards 1."""
_ITERATIONS: Final = 4


def is_hidden_kernel(parameter: nn.Parameter) -> bool:
    """Return whether a parameter is a convolution kernel with at least 24 input and 24 output channels.

    Only these are trained with the Muon optimiser. Adam trains biases, first and last layers, and linear
    layers.
    """
    return parameter.ndim == 4 and min(parameter.shape[:2]) >= 24


class Muon(torch.optim.Optimizer):
    """The Muon optimiser for convolution kernels: SGD with momentum, in which each update is orthogonalised.

    An update's spectral norm therefore roughly equals the learning rate.
    """

    def __init__(self, kernels: Iterable[nn.Parameter], *, decay: float, momentum: float = 0.9) -> None:
        super().__init__(kernels, {"lr": 0.0, "decay": decay, "momentum": momentum})

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        group = self.param_groups[0]
        for kernel in group["params"]:
            momentum = self.state[kernel].setdefault("momentum", torch.zeros_like(kernel))
            momentum.lerp_(kernel.grad, 1 - group["momentum"])
            direction = _orthogonalised(kernel.grad.lerp(momentum, group["momentum"]).flatten(1))
            kernel.mul_(1 - group["lr"] * group["decay"]).sub_(
                direction.view(kernel.shape), alpha=group["lr"]
            )


def _orthogonalised(matrix: Tensor) -> Tensor:
    first, second, third = _POLYNOMIAL
    matrix = matrix / (matrix.norm() + 1e-12)
    for _ in range(_ITERATIONS):
        gram = matrix @ matrix.T
        matrix = torch.addmm(
            matrix, torch.addmm(gram, gram, gram, beta=second, alpha=third), matrix, beta=first
        )
    return matrix
