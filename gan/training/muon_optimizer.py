"""Implements Muon (Jordan et al. 2024), an optimiser that orthogonalises its momentum before each step.

`torch.optim.Muon` is not used, because it accepts only matrices and not convolution kernels. It also computes
in bfloat16, which is slow on most CPUs.
"""

from collections.abc import Iterable
from typing import Any, Final

import torch
from torch import Tensor, nn

from .distributed import ALONE, ProcessGroup

GAN_MOMENTUM: Final = 0.7
"""Momentum for adversarial training. With more, generator and discriminator oscillate."""
GRADIENT_NORM_MAX: Final = 5.0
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


class MuonAndAdam:
    """Two optimisers that together train the given networks.

    Muon updates the convolution kernels of the hidden layers, and Adam all other parameters. `muon` and `adam`
    are their full learning rates.
    """

    def __init__(
        self, *networks: nn.Module, muon: float, adam: float, decay: float = 0.02, momentum: float = 0.9
    ) -> None:
        self.parameters = [
            item
            for network in networks
            for item in network.to(memory_format=torch.channels_last).parameters()
        ]
        others = [item for item in self.parameters if not is_hidden_kernel(item)]
        self.muon = Muon(filter(is_hidden_kernel, self.parameters), decay=decay, momentum=momentum)
        self.adam = torch.optim.AdamW(others, betas=(momentum, 0.99), weight_decay=decay, fused=True)
        self._rates = {self.muon: muon, self.adam: adam}

    def parts(self, name: str) -> dict[str, nn.Module | torch.optim.Optimizer]:
        """Return both optimisers by the names under which a checkpoint saves them."""
        return {f"{name}_muon": self.muon, f"{name}_adam": self.adam}

    def backward(self, loss: Tensor, *, retain_graph: bool = False, group: ProcessGroup = ALONE) -> None:
        """Compute the gradients of `loss` for these networks alone, average them over `group`, and limit their norm."""
        torch.autograd.backward(loss, inputs=self.parameters, retain_graph=retain_graph)
        group.average_gradients(self.parameters)
        nn.utils.clip_grad_norm_(self.parameters, GRADIENT_NORM_MAX, foreach=True)

    def step(self, share: float) -> None:
        """Update the networks with the gradients of `backward`, at `share` times the full learning rates."""
        for optimizer, rate in self._rates.items():
            optimizer.param_groups[0]["lr"] = rate * share
            optimizer.step()
            optimizer.zero_grad()


def _orthogonalised(matrix: Tensor) -> Tensor:
    first, second, third = _POLYNOMIAL
    matrix = matrix / (matrix.norm() + 1e-12)
    for _ in range(_ITERATIONS):
        gram = matrix @ matrix.T
        matrix = torch.addmm(
            matrix, torch.addmm(gram, gram, gram, beta=second, alpha=third), matrix, beta=first
        )
    return matrix
