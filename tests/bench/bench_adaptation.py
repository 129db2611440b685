"""Adapt `celeba-32` to the faces of a folder at several privacy budgets, and measure what the noise costs.

People are held out as in `facechain train`. The generator is adapted to 1,500 of the other faces, and then to all of them.
The distances are to held-out faces, in ResNet-18, through which no generator is trained. A stopped measurement continues
with the faces that it has saved in WORK. That folder also gets `faces.webp`, with one row for each generator.

With `--sides`, it compares values of `matching_side` instead, on the 1,500 faces and with each of `--seeds`.

Run: make bench BENCH=adaptation ARGS="CROPS WORK"
"""

import argparse
import secrets
from dataclasses import replace
from functools import cache
from itertools import product
from pathlib import Path

import numpy as np
import torch
from matplotlib.font_manager import findfont
from PIL import Image, ImageDraw, ImageFont

from facechain.gan.base.device import open_device
from facechain.gan.measuring.metrics.extractors import RESNET18, open_network
from facechain.gan.measuring.metrics.frechet import frechet_distance
from facechain.gan.measuring.metrics.record_run_quality import evenly_spaced
from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
from facechain.gan.models.generators.generation import quantize
from facechain.gan.models.generators.load_generator import open_generator
from facechain.gan.models.presets import PPSA_ADAPT
from facechain.gan.real_faces.datasets import FaceSet, Pixels, open_dataset, split_by_identity
from facechain.gan.training.dp.private_fine_tuning import PrivateAdaptingTrainer
from facechain.gan.training.dp.secret_noise import KEY_BYTES, Secret
from facechain.gan.training.fine_tune_on_feature_sums import AdaptingTrainer
from facechain.gan.training.starting_weights import open_start
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE

FEW = 1_500
SHOWN = 10
BUDGETS = (1.0, 3.0, 10.0, None)
"""The values of ε per image. None is an adaptation without noise."""
BUDGETS_FOR_ALL_FACES = (1.0,)
COMPARED_BUDGETS = (10.0, 3.0)


@torch.no_grad()
def draw(generator: torch.nn.Module, count: int) -> Pixels:
    """Return faces for the same latents from every generator."""
    dimension = PPSA_ADAPT.generator.latent_dimension
    latents = torch.randn(count, dimension, generator=torch.Generator().manual_seed(1))
    return np.concatenate([quantize(generator(part)) for part in latents.split(32)])


def adapt(
    faces: FaceSet, epsilon: float | None, sums: dict[tuple[int, ...], torch.Tensor], **settings: int
) -> torch.nn.Module:
    """Return the adapted generator. Runs that differ only in ε have the same `sums` before the noise, and share them."""
    start, device = open_start("celeba-32"), open_device("cpu", bf16=False)
    config = replace(start.of(PPSA_ADAPT), **settings)
    key = (len(faces), config.matching_side, config.seed)
    if epsilon is None:
        trainer = AdaptingTrainer(config, faces.images, device)
    else:
        config = replace(config, privacy=PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=epsilon))
        trainer = PrivateAdaptingTrainer(
            config, faces, device, secret=Secret(key=secrets.token_bytes(KEY_BYTES))
        )
    compute = trainer._sum

    def shared_sum(weights):
        if key not in sums:
            sums[key] = compute(weights)
        return sums[key]

    trainer._sum = shared_sum
    trainer.start_from(start)
    while trainer.step < trainer.last_step:
        trainer.run_step()
    return trainer.average.module


def write_sheet(rows: dict[str, Pixels], path: Path) -> None:
    """Draw the first faces of each generator at twice their size, beside its name."""
    side, margin = 2 * PPSA_ADAPT.generator.resolution, 250
    sheet = Image.new("RGB", (margin + SHOWN * side, len(rows) * side), "white")
    pen, font = ImageDraw.Draw(sheet), ImageFont.truetype(findfont("DejaVu Sans"), 14)
    for row, (name, faces) in enumerate(rows.items()):
        pen.text((4, (row + 0.5) * side), name, fill="black", font=font, anchor="lm")
        strip = Image.fromarray(np.concatenate(faces[:SHOWN], axis=1))
        sheet.paste(strip.resize((SHOWN * side, side), Image.Resampling.NEAREST), (margin, row * side))
    sheet.save(path, lossless=True)


def main() -> None:
    """Print one line for each distance."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("data", type=Path, help="what `facechain crop --folders-are-people` made")
    parser.add_argument("work", type=Path, help="folder for the generated faces")
    parser.add_argument("--count", type=int, default=500, help="faces on each side of a distance")
    parser.add_argument("--dp-sgd", type=Path, help="a private run from random weights, for one more row")
    parser.add_argument("--sides", type=int, nargs="+", help="values of matching_side to compare")
    parser.add_argument("--seeds", type=int, nargs="+", default=[1, 2], help="the table uses the first")
    options = parser.parse_args()
    count, sums = options.count, {}
    options.work.mkdir(exist_ok=True)
    faces = open_dataset(options.data, resolution=PPSA_ADAPT.generator.resolution)
    private, held_out = split_by_identity(faces, holdout_share=DEFAULT_HOLDOUT_SHARE)
    few = private.subset(np.random.default_rng(0).permutation(len(private)) < FEW)
    print(f"{len(private):,} faces for training, {len(held_out):,} held out", flush=True)
    network = open_network(RESNET18)
    reference = cache(lambda: network.features(evenly_spaced(held_out.images, count)).pooled)

    def measure(name, make):
        path = options.work / f"{name}.npy"
        if not path.exists():
            np.save(path, make())
        distance = frechet_distance(network.features(made := np.load(path)).pooled, reference())
        print(f"{name}: fd_resnet18 {distance:.2f}", flush=True)
        return made

    def measure_adaptation(part, epsilon, *, side, seed):
        budget = "no-noise" if epsilon is None else f"epsilon-{epsilon:g}"
        name = f"{len(part)}-faces-side-{side}-{budget}-seed-{seed}"
        return measure(name, lambda: draw(adapt(part, epsilon, sums, seed=seed, matching_side=side), count))

    measure("real", lambda: evenly_spaced(private.images, count))
    rows = {
        "celeba-32, not adapted": measure(
            "unadapted", lambda: draw(open_start("celeba-32").generator.module, count)
        )
    }
    if options.sides:
        for seed, epsilon, side in product(options.seeds, COMPARED_BUDGETS, options.sides):
            measure_adaptation(few, epsilon, side=side, seed=seed)
        return
    for part, budgets in ((few, BUDGETS), (private, BUDGETS_FOR_ALL_FACES)):
        for epsilon in budgets:
            title = f"adapted: {len(part):,} faces, " + (
                "no noise" if epsilon is None else f"ε = {epsilon:g}"
            )
            rows[title] = measure_adaptation(
                part, epsilon, side=PPSA_ADAPT.matching_side, seed=options.seeds[0]
            )
    if options.dp_sgd:
        loaded, _ = open_generator(options.dp_sgd)
        title = f"DP-SGD on a CPU, ε = {loaded.config.privacy.epsilon:g}"
        rows[title] = draw(loaded.module, SHOWN)
    write_sheet(rows, options.work / "faces.webp")


if __name__ == "__main__":
    main()
