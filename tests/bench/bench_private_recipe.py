"""Find out whether DP-SGD learns faces with a given clipping norm and noise, on a small copy of a preset.

The copy has the preset's loss, optimiser and initialisation, but narrow networks and faces of 16 pixels, so that a run
takes about a minute. It ignores the privacy budget. The distance is the Fréchet distance between 1,000 generated faces
and real ones, in the pixels of both at 8x8. A run is named PRESET:CLIP:NOISE, or PRESET alone for no clipping and no noise.
Assignments as for `train --set` may follow, each after a comma.

Run: make bench BENCH=private_recipe ARGS="celeba64.zip WORK ppsa-paper ppsa-plus:1:0.1 ppsa-plus:1:0.1,discriminator.init=he"
"""

import argparse
import secrets
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import numpy as np
import torch

from facechain.gan.base.device import open_device
from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit, override
from facechain.gan.models.generators.generation import quantize
from facechain.gan.models.presets import find_preset
from facechain.gan.real_faces.datasets import FaceSet, Pixels, open_dataset
from facechain.gan.training.dp.adjust_config import private_recipe
from facechain.gan.training.dp.secret_noise import KEY_BYTES, Secret
from facechain.gan.training.dp.step import PrivateTrainer
from facechain.gan.training.step import Trainer

SIDE, BATCH, IMAGES = 16, 32, 48_000


def halved(images: Pixels) -> np.ndarray:
    half = images.shape[1] // 2
    return images.reshape(-1, half, 2, half, 2, 3).mean((2, 4))


def features(images: Pixels) -> np.ndarray:
    return halved(images).reshape(len(images), -1) / 127.5


def open_trainer(run: str, faces: FaceSet) -> Trainer:
    run, *assignments = run.split(",")
    name, *numbers = run.split(":")
    clip, noise = map(float, numbers or (1, 1))
    preset, device = find_preset(name), open_device("cpu", bf16=False)
    small = replace(
        preset,
        total_images=IMAGES,
        batch=BATCH,
        generator=replace(preset.generator, resolution=SIDE, widths=(96, 48), attention=()),
        discriminator=replace(preset.discriminator, resolution=SIDE, widths=(32, 64)),
        privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10.0, noise_multiplier=noise, clip=clip),
    )
    config = override(private_recipe(small), assignments)
    if not numbers:
        return Trainer(replace(config, privacy=PrivacyConfig()), faces.images, device)
    with patch("facechain.gan.training.dp.step.steps_within", return_value=config.steps):
        return PrivateTrainer(config, faces, device, secret=Secret(key=secrets.token_bytes(KEY_BYTES)))


def main() -> None:
    """Print one line for each run."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("data", type=Path)
    parser.add_argument("work", type=Path, help="folder for the generated faces")
    parser.add_argument("runs", nargs="+")
    options = parser.parse_args()
    options.work.mkdir(exist_ok=True)
    faces = open_dataset(options.data, resolution=2 * SIDE)
    faces = replace(faces, images=halved(faces.images).round().astype(np.uint8))
    for run in options.runs:
        trainer = open_trainer(run, faces)
        torch.set_num_threads(1)
        while trainer.step < trainer.last_step:
            trainer.run_step()
        dimension = trainer.config.generator.latent_dimension
        latents = torch.randn(1000, dimension, generator=torch.Generator().manual_seed(1))
        with torch.no_grad():
            generated = np.concatenate(
                [quantize(trainer.average.module(part)) for part in latents.split(100)]
            )
        np.save(options.work / f"{run}.npy", generated)
        print(f"{run}: {frechet_distance(features(generated), features(faces.images[::10])):.1f}", flush=True)


if __name__ == "__main__":
    main()
