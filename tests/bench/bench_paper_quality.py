"""Measures the generators of docs/paper.md as `facechain evaluate` does, and draws that page's image.

    make bench BENCH=paper_quality ARGS="celeba64.zip /tmp/facechain-paper run/checkpoints/000249600 celeba-32"

The real faces are two thirds of the work of `evaluate`, and are the same for every generator. So their features are
computed once, and kept in the output folder. That folder also gets each generator's `evaluation.json`, and `faces.webp`
with the first faces of each generator in one row. The last line has the figures.

To repeat the training of the paper's network in the stated time, call `torch.set_flush_denormal(True)` once it slows
down, after about 600,000 images. That rounds numbers below 10⁻³⁸ to zero.
"""

import argparse
import hashlib
import json
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.cli.common.generator_options import load_faces
from facechain.gan.base.device import open_device
from facechain.gan.measuring.metrics.evaluate import EvaluationOptions, evaluate, write_evaluation
from facechain.gan.measuring.metrics.extractors import DINOV2, INCEPTION_TORCHVISION, Features, open_network
from facechain.gan.models.generators.load_generator import open_any_generator

FACES_IN_ROW = 12
ZOOM = 2


class CachedNetwork:
    """Wraps a feature network, and keeps the features of each set of images in a file."""

    def __init__(self, network, folder):
        self._network, self._folder = network, folder

    def __getattr__(self, name):
        return getattr(self._network, name)

    def features(self, images, on_images):
        key = hashlib.sha256(self.weights_sha256.encode() + images.tobytes()).hexdigest()
        path = self._folder / f"features-{key}.npz"
        if not path.exists():
            found = self._network.features(images, on_images)
            arrays = {"pooled": found.pooled} | ({} if found.logits is None else {"logits": found.logits})
            np.savez(self._folder / "unfinished.npz", **arrays)
            (self._folder / "unfinished.npz").replace(path)
        with np.load(path) as stored:
            return Features(**stored)


def main_figures(evaluation):
    """Return the distances, scores and recalls by the set of images that they describe."""
    figures = {}
    for measure in evaluation.measures:
        if measure.name.startswith(("fd_", "is_", "recall_")):
            figures.setdefault(measure.left, {})[measure.name] = round(measure.value, 3)
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path)
    parser.add_argument("out", type=Path)
    parser.add_argument("generators", nargs="+")
    parser.add_argument("--count", type=int, default=2000)
    arguments = parser.parse_args()
    arguments.out.mkdir(parents=True, exist_ok=True)
    device = open_device("auto", bf16=False)
    networks = [
        CachedNetwork(open_network(name, device=device.torch_device), arguments.out)
        for name in (INCEPTION_TORCHVISION, DINOV2)
    ]
    options = EvaluationOptions(count=arguments.count, rounds=0)
    rows, result = [], {"bench": "paper_quality"}
    for generator in arguments.generators:
        loaded, _ = open_any_generator(generator)
        faces = load_faces(arguments.data, loaded.width, people=loaded.people)
        evaluation = evaluate(loaded, faces, networks, options=options, device=device)
        write_evaluation(evaluation, arguments.out / Path(generator).name)
        rows.append(np.hstack(evaluation.generated[:FACES_IN_ROW]))
        result[generator] = main_figures(evaluation)
    sheet = np.vstack(rows).repeat(ZOOM, axis=0).repeat(ZOOM, axis=1)
    Image.fromarray(sheet).save(arguments.out / "faces.webp", lossless=True)
    print(json.dumps(result))


if __name__ == "__main__":
    main()
