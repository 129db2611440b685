"""The losses on the pixels and features of portraits."""

import pytest
import torch

from facechain.gan.research.portrait_training.losses import (
    FRINGES_MAX,
    colour_loss,
    fringe_loss,
    fringes,
    shared_error,
    without_outliers,
)


def features(seed):
    return torch.randn(12, 16, 16, 16, generator=torch.Generator().manual_seed(seed))


def test_a_detail_in_every_image_costs_its_mean_square():
    real = features(0)
    assert shared_error(real + 0.5, real).item() == pytest.approx(0.25, rel=0.05)


def test_errors_that_differ_between_images_cost_nothing():
    assert shared_error(features(1), features(0)).item() == pytest.approx(0, abs=0.02)


def test_a_wrong_colour_costs_something_and_a_wrong_brightness_nothing():
    real = features(0)[:, :3]
    assert colour_loss(real + 0.3, real).item() == pytest.approx(0, abs=1e-9)
    assert colour_loss(real + torch.tensor([0.3, 0, 0])[:, None, None], real).item() == pytest.approx(0.02)


def test_coloured_stripes_are_fringes_but_grey_stripes_and_an_even_colour_are_not():
    stripes = (torch.arange(16) // 2 % 2).float().expand(3, 16, 16)
    red = torch.tensor([0.9, 0, 0])[:, None, None]
    images = torch.stack([red * stripes, red * stripes.mT, stripes, red.expand(3, 16, 16)])
    assert fringes(images).tolist() == pytest.approx([0.4, 0.4, 0, 0], abs=1e-6)


@pytest.mark.parametrize(
    "strengths, penalty, gradients", [([0.5, 3.0, 2.0], 4, [0, 4, 0]), ([0.5, 0.9], 0, [0, 0])]
)
def test_only_the_gaudiest_image_is_penalised_and_only_above_the_limit(strengths, penalty, gradients):
    stripes = torch.tensor([1.0, 0, 0])[:, None, None] * (torch.arange(16) // 2 % 2).expand(1, 3, 16, 16)
    at_limit = stripes * FRINGES_MAX / fringes(stripes)
    codes = torch.tensor(strengths, requires_grad=True)
    loss = fringe_loss(lambda chosen: chosen[:, None, None, None] * at_limit, codes)
    loss.backward()
    assert loss.item() == pytest.approx(penalty, abs=1e-4)
    assert codes.grad.tolist() == pytest.approx(gradients, abs=1e-4)


def test_no_image_has_a_larger_gradient_than_the_median():
    gradients = torch.tensor([0.0, 1.0, 2.0, -3.0, 50.0])[:, None, None, None].expand(5, 3, 4, 4)
    assert without_outliers(gradients)[:, 0, 0, 0].tolist() == pytest.approx([0, 1, 2, -2, 2])
