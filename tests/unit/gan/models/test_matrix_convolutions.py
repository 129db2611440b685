import copy

import pytest
import torch
from torch import nn

from facechain.gan.models.losses import gradient_penalty
from facechain.gan.models.matrix_convolutions import (
    DoublingConvolution,
    HalvingConvolution,
    use_fast_cpu_layers,
)
from facechain.gan.models.networks import make_discriminator, make_generator
from facechain.gan.models.presets import PPSA_PLUS, TINY


def gradients(network: nn.Module, inputs: torch.Tensor) -> list[torch.Tensor]:
    points = inputs.clone().requires_grad_()
    weights = torch.linspace(-1, 1, network(points).numel())
    (network(points).flatten() * weights).sum().backward()
    return [points.grad, *(weight.grad for weight in network.parameters())]


@pytest.mark.parametrize("kind", ["generator", "discriminator"])
def test_gradients_are_those_of_the_plain_layers(kind: str) -> None:
    torch.manual_seed(0)
    if kind == "generator":
        plain, inputs = make_generator(PPSA_PLUS.generator), torch.randn(3, 100)
    else:
        plain, inputs = make_discriminator(PPSA_PLUS.discriminator), torch.randn(3, 3, 32, 32)
    quick = copy.deepcopy(plain)
    use_fast_cpu_layers(quick)
    assert any(isinstance(layer, HalvingConvolution | DoublingConvolution) for layer in quick.modules())
    assert list(quick.state_dict()) == list(plain.state_dict())
    for mine, expected in zip(gradients(quick, inputs), gradients(plain, inputs), strict=True):
        torch.testing.assert_close(mine, expected, rtol=1e-4, atol=1e-5 * float(expected.abs().max()))


def test_penalties_differentiate_the_faster_layers_twice() -> None:
    torch.manual_seed(0)
    plain = make_discriminator(TINY.discriminator)
    quick = copy.deepcopy(plain)
    use_fast_cpu_layers(quick)
    images = torch.randn(4, 3, 16, 16)
    for network in (plain, quick):
        gradient_penalty(network, images).backward()
    for mine, expected in zip(quick.parameters(), plain.parameters(), strict=True):
        if expected.grad is None:
            assert mine.grad is None or not mine.grad.any()
        else:
            torch.testing.assert_close(mine.grad, expected.grad, rtol=1e-4, atol=1e-6)


@pytest.mark.parametrize("kind", [nn.Conv2d, nn.ConvTranspose2d])
def test_every_slope_can_be_differentiated_again(kind: type[nn.Module]) -> None:
    torch.manual_seed(0)
    layer = kind(3, 2, 4, stride=2, padding=1).double()
    use_fast_cpu_layers(layer)
    images = torch.randn(2, 3, 4, 4, dtype=torch.float64, requires_grad=True)

    def run(images: torch.Tensor, *weights: torch.Tensor) -> torch.Tensor:
        named = dict(zip(("weight", "bias"), weights, strict=True))
        return torch.func.functional_call(layer, named, (images,))

    assert torch.autograd.gradgradcheck(run, (images, layer.weight, layer.bias))
