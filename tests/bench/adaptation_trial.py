"""Adapt the embedded generator to FER2013 at ε = 10 and without noise, and measure what the noise costs.

The private set is FER2013's `Training` part without the usual held-out share, which serves to choose settings. The
distances are to the `PublicTest` part, in ResNet-18, through which no generator is trained.

Run: OMP_NUM_THREADS=1 python tests/bench/adaptation_trial.py fer2013.zip --sheet faces.png
"""

from __future__ import annotations

import argparse
import csv
import secrets
import zipfile
from dataclasses import replace
from pathlib import Path

import numpy as np
import torch
from PIL import Image

from facechain.gan.data.datasets import FaceSet, Pixels, open_dataset, split_by_identity
from facechain.gan.device import open_device
from facechain.gan.faces.contact_sheets import sample_grid
from facechain.gan.faces.generation import quantize
from facechain.gan.metrics.extractors import RESNET18, open_network
from facechain.gan.metrics.frechet import frechet_distance
from facechain.gan.metrics.record_run_quality import evenly_spaced
from facechain.gan.model.config import PrivacyConfig, PrivacyUnit
from facechain.gan.model.presets import PPSA_ADAPT
from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
from facechain.gan.training.dp.secret_noise import KEY_BYTES, Secret
from facechain.gan.training.fine_tune_on_feature_sums import AdaptingTrainer
from facechain.gan.training.starting_weights import EMBEDDED, open_start
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE

GREY, PLAIN, PRIVATE = "embedded generator, turned grey", "adapted without noise", "adapted at ε = 10"
COLUMNS = 16
RESAMPLES = 40


def load(path: Path) -> tuple[FaceSet, FaceSet]:
    """Return the private faces and the test faces."""
    faces = open_dataset(path, resolution=PPSA_ADAPT.generator.resolution)
    with zipfile.ZipFile(path) as archive:
        rows = csv.DictReader(archive.read("labels.csv").decode().splitlines())
        usage = {row["file"]: row["usage"] for row in rows}
    is_training = np.array([usage[name] == "Training" for name in faces.names])
    private, _ = split_by_identity(faces.subset(is_training), holdout_share=DEFAULT_HOLDOUT_SHARE)
    return private, faces.subset(~is_training)


@torch.no_grad()
def draw(generator: torch.nn.Module, count: int) -> Pixels:
    """Every generator gets the same latents."""
    dimension = PPSA_ADAPT.generator.latent_dimension
    latents = torch.randn(count, dimension, generator=torch.Generator().manual_seed(1))
    return np.concatenate([quantize(generator(part)) for part in latents.split(32)])


def generate(faces: FaceSet, count: int) -> dict[str, Pixels]:
    """Return faces of the embedded generator and of its two adaptations."""
    start, device = open_start(EMBEDDED), open_device("cpu", bf16=False)
    config = start.of(replace(PPSA_ADAPT, grey=True))
    budget = replace(config, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10.0))
    private = PrivateAdaptingTrainer(budget, faces, device, secret=Secret(key=secrets.token_bytes(KEY_BYTES)))
    plain = AdaptingTrainer(config, faces.images, device)
    print(private.privacy_facts(), flush=True)
    # Both runs have the same sums before the noise, so the faces are read only once.
    sums = []
    plain._release = lambda found: sums.append(found) or found
    private._sum = lambda _: sums[0]
    public = draw(start.generator.module, count)
    found = {
        GREY: np.stack([np.asarray(Image.fromarray(face).convert("L").convert("RGB")) for face in public])
    }
    for name, trainer in ((PLAIN, plain), (PRIVATE, private)):
        trainer.start_from(start)
        while trainer.step < trainer.last_step:
            trainer.run_step()
        found[name] = draw(trainer.average.module, count)
    return found


def share_closed(features: dict[str, np.ndarray], test: np.ndarray) -> float:
    """Return the private run's gain over the grey faces, as a share of the gain without noise."""
    grey, plain, private = (frechet_distance(features[name], test) for name in (GREY, PLAIN, PRIVATE))
    return (grey - private) / (grey - plain)


def main() -> None:
    """Print one line for each distance, and the share that the private run closes."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument(
        "data", type=Path, help="FER2013 as a zip archive whose labels.csv has the column usage"
    )
    parser.add_argument("--count", type=int, default=500, help="faces on each side of a distance")
    parser.add_argument(
        "--sheet", type=Path, help="PNG file for two rows of each generator, then of real faces"
    )
    options = parser.parse_args()
    count = options.count
    private, test = load(options.data)
    images = {**generate(private, count), "private faces": evenly_spaced(private.images, count)}
    if options.sheet:
        rows = np.concatenate([evenly_spaced(part, 2 * COLUMNS) for part in images.values()])
        options.sheet.write_bytes(sample_grid(rows, columns=COLUMNS))
    network = open_network(RESNET18)
    reference = network.features(evenly_spaced(test.images, count)).pooled
    features = {name: network.features(part).pooled for name, part in images.items()}
    for name, found in features.items():
        print(f"{name}: fd_resnet18 {frechet_distance(found, reference):.3f}", flush=True)
    shares = [
        share_closed({name: found[ours] for name, found in features.items()}, reference[theirs])
        for ours, theirs in np.random.default_rng(0).integers(count, size=(RESAMPLES, 2, count))
    ]
    print(f"closed: {share_closed(features, reference):.1%} (standard error {np.std(shares, ddof=1):.1%})")


if __name__ == "__main__":
    main()
