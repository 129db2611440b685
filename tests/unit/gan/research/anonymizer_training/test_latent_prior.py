"""How far, and in which directions, the anonymiser's latent vectors vary."""

import torch

from facechain.gan.research.anonymizer_training.latent_prior import (
    GAIN_MAX,
    CodePrior,
    LatentSpread,
    direction_gains,
)
from facechain.gan.research.anonymizer_training.networks import CONDITIONS
from facechain.media.anonymization.model_v2 import CODE


def test_small_and_extreme_random_numbers_end_equally_far_from_the_typical_vector():
    torch.manual_seed(0)
    spread, conditions = LatentSpread(CodePrior()), torch.randn(3, CONDITIONS)
    torch.nn.init.normal_(spread.prior.finish.weight, std=0.05)
    spread.gains[0, 0] = 0
    noise = torch.randn(3, CODE) * torch.tensor([[0.2], [1], [5]])
    offsets = spread(conditions, noise) - spread.prior(conditions, 0 * noise)
    assert torch.allclose(offsets.norm(dim=1), spread.distance)
    assert offsets[:, 0].abs().max() < 1e-5


def test_a_direction_is_damped_if_it_changes_the_pixels_but_not_the_person():
    """Four oblique directions change only the person, only the pixels, both, and nothing."""
    torch.manual_seed(0)
    directions = torch.linalg.qr(torch.randn(4, 4)).Q
    person, pixels = (directions * torch.tensor(effects) for effects in ([1, 0, 1, 0], [0, 50, 50, 0]))
    gains = directions.T @ direction_gains(person, pixels) @ directions
    assert torch.allclose(gains, torch.tensor([GAIN_MAX, 0.1, 1, 1]).diag(), atol=0.01)
