import copy

import pytest
import torch
from torch import nn
from torch.nn import functional
from torch.utils.flop_counter import FlopCounterMode

from facechain.gan.models import winograd
from facechain.gan.models.matrix_convolutions import use_fast_cpu_layers


def with_slopes(convolve, images, weight):
    """The result, the slopes of a loss on it, and those of a penalty on these slopes."""
    both = [each.clone().requires_grad_() for each in (images, weight)]
    result = convolve(*both)
    first = torch.autograd.grad(result.sin().sum(), both, create_graph=True)
    return [result, *first, *torch.autograd.grad(sum(slope.square().sum() for slope in first), both)]


@pytest.mark.parametrize("layout", [torch.contiguous_format, torch.channels_last])
@pytest.mark.parametrize("side", [4, 8, 12])
@pytest.mark.parametrize(
    "tiled, plain, channels, scale",
    [(winograd.halve, functional.conv2d, 3, 2), (winograd.double, functional.conv_transpose2d, 5, 1)],
)
def test_results_and_two_derivatives_are_those_of_torch(*, tiled, plain, channels, scale, side, layout):
    torch.manual_seed(0)
    images, weight = (
        torch.randn(shape, dtype=torch.float64).contiguous(memory_format=layout)
        for shape in ((2, channels, scale * side, scale * side), (5, 3, 4, 4))
    )
    expected = with_slopes(lambda *both: plain(*both, stride=2, padding=1), images, weight)
    torch.testing.assert_close(with_slopes(tiled, images, weight), expected)


def counted(layer, images):
    with FlopCounterMode(display=False) as counter:
        return layer(images), counter.get_total_flops()


@pytest.mark.parametrize("kind", [nn.Conv2d, nn.ConvTranspose2d])
@pytest.mark.parametrize(
    "count, channels, side, tiled, saves",
    [
        pytest.param(64, 128, 8, True, True, id="training"),
        pytest.param(64, 128, 8, False, False, id="rendering keeps its rounding"),
        pytest.param(8, 128, 8, True, False, id="small batch"),
        pytest.param(64, 8, 8, True, False, id="narrow layer"),
        pytest.param(64, 128, 10, True, False, id="no whole tiles"),
    ],
)
def test_a_layer_multiplies_less_where_that_pays(*, kind, count, channels, side, tiled, saves):
    torch.manual_seed(0)
    plain = kind(channels, channels, 4, stride=2, padding=1)
    quick = copy.deepcopy(plain)
    use_fast_cpu_layers(quick, tiled=tiled)
    images = torch.randn(count, channels, side, side)
    (found, work), (expected, all_work) = counted(quick, images), counted(plain, images)
    torch.testing.assert_close(found, expected, rtol=0, atol=5e-5)
    assert work < 0.55 * all_work if saves else work == all_work
