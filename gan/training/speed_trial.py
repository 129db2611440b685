"""Estimates how long a run would train on this machine, by timing a few of its steps.

The steps see only noise, so the trial needs no data and spends no privacy budget.
"""

import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np

from facechain.gan.base.device import Device
from facechain.gan.models.config import Family, PrivacyConfig, PrivacyUnit, TrainingConfig
from facechain.gan.real_faces.datasets import FaceSet

from .step import Trainer
from .train_generator import TrainingRun

TRIAL_SECONDS: Final = 1.5
TRIAL_STEPS: Final = 16
"""The trial ends at either limit, once it has had the same share of steps with a gradient penalty as the run."""
CPU_GFLOP_PER_STEP: Final = 50
"""A batch that costs more is halved on a CPU, where the time grows in proportion to it."""
BATCH_MIN: Final = 4


def images_per_second(config: TrainingConfig, device: Device, gflop_per_image: float) -> float:
    """Return the speed of a run's steps in one process. Loading the faces and writing checkpoints take extra time."""
    batch, is_cpu = config.batch, device.torch_device.type == "cpu"
    while is_cpu and batch * gflop_per_image > CPU_GFLOP_PER_STEP and batch % (2 * BATCH_MIN) == 0:
        batch //= 2
    privacy, count, steps = PrivacyConfig(), max(batch, 2 * BATCH_MIN), 1
    if config.privacy.active and not config.adapt:  # only DP-SGD has other steps than a run without privacy
        privacy = PrivacyConfig(
            unit=PrivacyUnit.IMAGE, epsilon=10, noise_multiplier=10, fake_steps=config.privacy.fake_steps
        )
        count, steps = 4 * batch, 2 * TRIAL_STEPS
    trial = replace(
        config,
        batch=batch,
        total_images=steps * batch,
        start_sha256="",
        discriminator_lead_images=0,
        privacy=privacy,
    )
    side = config.generator.resolution
    images = np.random.default_rng(0).integers(256, size=(count, side, side, 3), dtype=np.uint8)
    if config.generator.family is Family.PORTRAIT:  # its own trainer needs labelled photographs
        return _speed(Trainer(trial, images, device))
    faces = FaceSet(
        images=images,
        names=tuple(f"{number:06d}.png" for number in range(count)),
        identities=("",) * count,
        digest="00" * 32,
        source="noise",
    )
    with (
        TemporaryDirectory(prefix="facechain-") as folder,
        closing(TrainingRun(Path(folder), config=trial, faces=faces, device=device)) as run,
    ):
        return _speed(run.trainer)


def _speed(trainer: Trainer) -> float:
    trainer.run_step()  # the first step allocates memory, and may measure the features of the images
    trainer.device.synchronize()
    start, steps, seconds = time.monotonic(), 0, 0.0
    while steps < TRIAL_STEPS and seconds < TRIAL_SECONDS:
        for _ in range(min(trainer.config.loss.penalty_interval, TRIAL_STEPS)):
            trainer.run_step()
            steps += 1
        trainer.device.synchronize()
        seconds = time.monotonic() - start
    return steps * trainer.config.batch / seconds
