"""The loss that makes generated portraits as varied as photographs."""

import pytest
import torch

from facechain.gan.research.portrait_training.variety import VarietyLoss
from facechain.gan.training.distributed import ALONE


def test_a_generator_with_too_little_variety_learns_the_real_mean_and_spread():
    draw = torch.Generator().manual_seed(0)
    spread = torch.tensor([0.5, 1.0, 2.0, 3.0])
    gain, offset = (0.3 * spread).requires_grad_(), torch.zeros(4, requires_grad=True)

    def noise(count):
        return torch.randn(count, 4, generator=draw)

    loss = VarietyLoss.of(real=1 + spread * noise(2000), generated=gain.detach() * noise(512))
    optimizer = torch.optim.SGD([gain, offset], 0.3)
    for _ in range(600):
        optimizer.zero_grad()
        loss(offset + gain * noise(128), ALONE).backward()
        optimizer.step()
    assert (gain / spread).tolist() == pytest.approx([1] * 4, abs=0.15)
    assert offset.tolist() == pytest.approx([1] * 4, abs=0.2)
