from dataclasses import replace

import pytest
import torch

from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.gan.models.checkpoints import load_state, save_state
from facechain.gan.models.config import LossConfig, LossKind, PrivacyConfig, PrivacyUnit
from facechain.gan.models.efficientnet import IMAGENET_MEAN, IMAGENET_STD, PooledFeatures, open_efficientnet
from facechain.gan.models.presets import TINY
from facechain.gan.training.frechet_loss import GaussianTransport, GeneratedMoments, RealMoments
from facechain.gan.training.moment_matching import MatchingTrainer
from support.faces import made_faces

pytestmark = pytest.mark.usefixtures("_teachers_loaded_once")

IMAGES = made_faces(people=4, per_person=2).images
SMALL = replace(TINY, matching_side=32, batch=4)


def trained(trainer, steps):
    for _ in range(steps):
        trainer.run_step()
    return torch.cat([weight.flatten() for weight in trainer.generator.parameters()])


def test_the_transport_costs_the_frechet_distance_and_leaves_none():
    torch.manual_seed(0)
    real, other = (torch.randn(4_000, 6) @ torch.randn(6, 6) + torch.randn(6) for _ in range(2))
    goal = RealMoments.of(real, axes_max=6)
    wanted, points = goal.place(real), goal.place(other)
    transport = GaussianTransport(GeneratedMoments.of(points, goal, around=points.mean(0)), goal)
    before = frechet_distance(points.numpy(), wanted.numpy())
    assert float(transport.distance) == pytest.approx(before, rel=1e-3)
    assert float(transport.excess(points).square().sum(1).mean()) == pytest.approx(before, rel=1e-3)
    assert frechet_distance((points - transport.excess(points)).numpy(), wanted.numpy()) < 1e-4 * before


def test_the_last_features_are_those_of_the_published_network():
    images = torch.rand(2, 3, 64, 64, generator=torch.Generator().manual_seed(0))
    network, _ = open_efficientnet(1, side=64, extra="perceptual")
    mean, std = (torch.tensor(values)[:, None, None] for values in (IMAGENET_MEAN, IMAGENET_STD))
    expected = network.extract_features((images - mean) / std).mean(dim=(2, 3))
    found = PooledFeatures(64)(images * 2 - 1)
    assert found.shape == (2, 6272)
    torch.testing.assert_close(found[:, -1280:], expected, rtol=1e-3, atol=1e-3)


def test_the_distance_falls(cpu):
    trainer = MatchingTrainer(SMALL, IMAGES, cpu)
    distances = []
    for steps in (1, 14, 1):
        trained(trainer, steps)
        distances.append(trainer.take_mean_losses()["g_loss"])
    assert distances[-1] < 0.8 * distances[0]


def test_the_discriminator_learns_and_teaches_nothing(cpu):
    other = replace(
        SMALL,
        discriminator=replace(SMALL.discriminator, widths=(4, 4)),
        loss=LossConfig(kind=LossKind.RPGAN, single_pass=True),
    )
    first, second = (MatchingTrainer(config, IMAGES, cpu) for config in (SMALL, other))
    before = second.discriminator.score.weight.clone()
    assert torch.equal(trained(first, 2), trained(second, 2))
    assert not torch.equal(before, second.discriminator.score.weight)


@pytest.mark.parametrize("stopped_at", [0, 2])
def test_a_resumed_run_takes_the_same_steps(stopped_at, cpu, tmp_path):
    whole, resumed = (MatchingTrainer(SMALL, IMAGES, cpu) for _ in range(2))
    trained(whole, stopped_at)
    save_state(tmp_path / "state", whole.state())
    resumed.restore(load_state(tmp_path / "state"))
    assert torch.equal(trained(whole, 2), trained(resumed, 2))


@pytest.mark.parametrize(
    "changes, told",
    [
        ({"matching_side": 31}, "from 32 to 512"),
        ({"matching_side": 513}, "from 32 to 512"),
        ({"shift": 1}, "shift must be 0 when"),
        ({"privacy": PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10)}, "without noise"),
    ],
)
def test_what_does_not_go_with_matching_is_refused(changes, told):
    with pytest.raises(ConfigError, match=told):
        replace(SMALL, **changes)


def test_three_faces_have_no_moments(cpu):
    with pytest.raises(DatasetError, match="found 3, but 4"):
        MatchingTrainer(replace(SMALL, batch=2), IMAGES[:3], cpu)
