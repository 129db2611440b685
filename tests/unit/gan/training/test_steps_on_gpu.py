"""Training steps on the stand-in for NVIDIA GPUs: what makes the host wait, and that the results are the CPU's."""

from dataclasses import replace

import pytest
import torch

from facechain.gan.base.device import open_device
from facechain.gan.base.uploads import upload
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.presets import PPSA_PAPER, PPSA_PERCEPTUAL, R3_ATTN_32, TINY
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.dp.secret_noise import Secret
from facechain.gan.training.dp.step import PrivateTrainer
from facechain.gan.training.step import Trainer
from support.faces import made_faces
from support.pretend_cuda import T4, pretend_cuda

PRIVACY = PrivacyConfig(unit=PrivacyUnit.IDENTITY, epsilon=8, delta=1e-3, noise_multiplier=4, fake_steps=1)
RECIPES = {
    "shifted": replace(TINY, shift=2, discriminator_lead_images=TINY.batch),
    "paper": replace(
        TINY, generator=replace(TINY.generator, norm=PPSA_PAPER.generator.norm), loss=PPSA_PAPER.loss
    ),
    "residual": replace(
        R3_ATTN_32,
        generator=replace(R3_ATTN_32.generator, widths=(8, 8, 8, 8), depth=1),
        discriminator=replace(R3_ATTN_32.discriminator, widths=(8, 8, 8, 8), depth=1),
        batch=4,
        bf16=False,
    ),
    "perceptual": replace(
        PPSA_PERCEPTUAL, generator=replace(PPSA_PERCEPTUAL.generator, widths=(8, 8, 8)), batch=2
    ),
    "private": private_recipe(replace(TINY, shift=1, privacy=PRIVACY)),
}
WAITS = {
    "item": lambda card: card.sum().item(),
    "truth": lambda card: bool(card[0]),
    "list": lambda card: card.tolist(),
    "to the host": lambda card: card.cpu(),
    "from the host": lambda card: torch.ones(2).to(card),
    "unpinned": lambda card: card.copy_(torch.ones(2), non_blocking=True),
    "constants": lambda card: card.new_tensor([1, 2]),
    "mask": lambda card: card[card > 0],
    "indices on the host": lambda card: card[torch.arange(2)],
    "eigenvalues": lambda card: torch.linalg.eigh(card.diag()),
    "synchronize": lambda _: torch.cuda.synchronize(),
}


def open_trainer(config, device):
    faces = made_faces(people=20, per_person=2, side=config.generator.resolution)
    if config.privacy.active:
        return PrivateTrainer(config, faces, open_device(device, bf16=False), secret=Secret(key=bytes(32)))
    return Trainer(config, faces.images, open_device(device, bf16=False))


def run_steps(trainer, count):
    for _ in range(count):
        trainer.run_step()
    return trainer


@pytest.mark.parametrize("call", WAITS)
def test_the_stand_in_counts_a_wait(call):
    with pretend_cuda() as machine:
        card = upload(torch.ones(2), torch.device("cuda", 0)) * 2
        assert not machine.waits
        WAITS[call](card)
    assert machine.waits


@pytest.mark.parametrize("name", [name for name in RECIPES if name != "private"])
def test_a_step_without_privacy_never_waits_for_the_card(name):
    with pretend_cuda(T4) as machine:
        trainer = open_trainer(RECIPES[name], "cuda")
        machine.waits.clear()
        run_steps(trainer, 3)
        assert not machine.waits
        trainer.take_mean_losses()
    assert machine.waits


def test_a_private_step_waits_once_so_that_its_noise_cannot_pile_up():
    with pretend_cuda(T4) as machine:
        trainer = open_trainer(RECIPES["private"], "cuda")
        machine.waits.clear()
        run_steps(trainer, 3)
    assert machine.waits == {"synchronize": 3}


@pytest.mark.parametrize("name", ["shifted", "paper", "private"])
def test_the_card_takes_the_steps_of_the_cpu(name):
    expected = run_steps(open_trainer(RECIPES[name], "cpu"), 8).take_mean_losses()
    with pretend_cuda(T4):
        losses = run_steps(open_trainer(RECIPES[name], "cuda"), 8).take_mean_losses()
    assert losses == pytest.approx(expected, abs=1e-4)
