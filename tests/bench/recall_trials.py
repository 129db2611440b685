"""What makes the faces of `ppsa-plus` more varied: short trainings that each change one thing.

All begin with the generator of release 0.1.0 and a new discriminator. Each is measured against the people that training
never saw, with as many generated faces as there are of them. One JSON line for each trial, after three that give the
scale. None had much effect. A seed takes 80 minutes of one core, so `make bench` leaves this out.

Run: python tests/bench/recall_trials.py FACES [--seed N] [--images N]
"""

import argparse
import json
from pathlib import Path

import numpy as np
import torch
from sklearn.neighbors import NearestNeighbors

from facechain.gan.clusters.feature_space import principal_components, project
from facechain.gan.data.datasets import open_dataset, split_by_identity
from facechain.gan.device import open_device
from facechain.gan.faces.generation import quantize
from facechain.gan.faces.load_generator import EARLIER, open_generator
from facechain.gan.metrics.extractors import DLIB_FACE, EFFICIENTNET, open_network
from facechain.gan.metrics.feature_metrics import NEIGHBOURS, Sample, compare
from facechain.gan.model.config import override
from facechain.gan.model.presets import PPSA_PLUS
from facechain.gan.training.starting_weights import open_start
from facechain.gan.training.step import Trainer

RELEASED = next(EARLIER.glob("ff95f518*"))
COMMON = (
    "loss.single_pass=true",
    "loss.penalty_start=0.05",
    "loss.penalty_interval=8",
    "optimizer.learning_rate_end=2e-5",
    "optimizer.generator_share=0.4",
    "ema_ramp=0.3",
)
LEAD_SHARE = 6
"""The discriminator learns alone for the first of so many parts of a trial."""
RARE_TIMES = 4
TRIALS = {
    "unchanged": (),
    "shifted": ("shift=3",),
    "rare": (),
    "wider": ("discriminator.widths=[144,288,576]",),
}


def with_more_of_the_rare(images):
    """The quarter that lies farthest from its neighbours comes `RARE_TIMES` times. No judging network has a say."""
    mean, basis, _ = principal_components(images, 64)
    distances, _ = NearestNeighbors(n_neighbors=NEIGHBOURS).fit(project(images, mean, basis)).kneighbors()
    rare = images[distances[:, -1] > np.quantile(distances[:, -1], 0.75)]
    return np.concatenate([images, *[rare] * (RARE_TIMES - 1)])


def train(trial, images, *, seed, count):
    length = (f"seed={seed}", f"total_images={count}", f"discriminator_lead_images={count // LEAD_SHARE}")
    start = open_start(str(RELEASED))
    config = start.of(override(PPSA_PLUS, COMMON + length + TRIALS[trial]))
    shown = with_more_of_the_rare(images) if trial == "rare" else images
    trainer = Trainer(config, shown, open_device("cpu", bf16=False))
    trainer.start_from(start)
    while trainer.step < trainer.last_step:
        trainer.run_step()
    trainer.take_moments()  # refuses a run that diverged
    return trainer.average.module


@torch.inference_mode()
def draw(generator, count, seed):
    latents = torch.randn(count, generator.config.latent_dimension, generator=torch.manual_seed(seed))
    return np.concatenate([quantize(generator(part)) for part in latents.split(64)])


def main(path, *, seed, count):
    faces = open_dataset(path, resolution=PPSA_PLUS.generator.resolution)
    training, unseen = (part.images for part in split_by_identity(faces, holdout_share=0.125))
    networks = [open_network(name) for name in (EFFICIENTNET, DLIB_FACE)]
    real = [Sample(name="unseen", features=network.features(unseen)) for network in networks]

    def report(name, images):
        figures = {}
        for network, sample in zip(networks, real, strict=True):
            made = Sample(name=name, features=network.features(images))
            figures |= {
                m.name: float(f"{m.value:.3g}") for m in compare(made, sample, network, seed=0, rounds=0)
            }
        print(json.dumps({"faces": name, "seed": seed, "count": len(images), **figures}), flush=True)

    report("training", np.random.default_rng(seed).permutation(training)[: len(unseen)])
    for name, checkpoint in (("released", RELEASED), ("embedded", None)):
        report(name, draw(open_generator(checkpoint)[0].module, len(unseen), seed))
    for trial in TRIALS:
        report(trial, draw(train(trial, training, seed=seed, count=count), len(unseen), seed))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("faces", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--images", type=int, default=96_000)
    given = parser.parse_args()
    main(given.faces, seed=given.seed, count=given.images)
