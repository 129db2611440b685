"""The loss against details that a portrait generator draws into every image."""

import pytest
import torch

from facechain.gan.portrait_training.trainer import _shared_error


def features(seed):
    return torch.randn(12, 16, 16, 16, generator=torch.Generator().manual_seed(seed))


def test_a_detail_in_every_image_costs_its_mean_square():
    real = features(0)
    assert _shared_error(real + 0.5, real).item() == pytest.approx(0.25, rel=0.05)


def test_errors_that_differ_between_images_cost_nothing():
    assert _shared_error(features(1), features(0)).item() == pytest.approx(0, abs=0.02)
