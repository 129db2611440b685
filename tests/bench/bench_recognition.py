"""Trains the manual's example recogniser on nothing, on portraits and on photographs, and compares the results.

Without `--lfw`, it is tested on pairs of CelebA's held-out people. Choose a recipe that way, and only report LFW.
The last line of the output holds the accuracies as JSON, in per cent.

Run: make bench BENCH=recognition ARGS="WORK --data celeba64.zip --detector yunet.onnx --lfw LFW --pairs pairs.txt"
"""

import argparse
import json
import runpy
import time
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import torch

from facechain.gan.anonymizer_training.training_data import open_split
from facechain.gan.data.datasets import people_of

EXAMPLE = SimpleNamespace(
    **runpy.run_path(str(Path(__file__).parents[2] / "docs/examples/train_recognizer.py"))
)
SOURCES = ("untrained", "normal", "high", "photographs")
PAIRS = 3_000


class Photographs:
    """The first `count` faces of a set in the order of their people, framed like portraits."""

    def __init__(self, faces, detector, count=None):
        people = np.unique(people_of(faces), return_inverse=True)[1]
        rows = np.argsort(people, stable=True)[:count]
        self.images, self.people, self.detector = faces.images[rows], people[rows], detector

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        enlarged = cv2.resize(self.images[index], (160, 160), interpolation=cv2.INTER_CUBIC)
        return EXAMPLE.align(enlarged, self.detector), {"person": int(self.people[index])}


def draw_pairs(faces, side):
    """Return a test in the form of LFW's, in which pairs of one person alternate with pairs of two."""
    same, rng = faces.people[:, None] == faces.people, np.random.default_rng(0)
    kinds = [rng.choice(np.argwhere(np.triu(kind, 1)), PAIRS, replace=False) for kind in (same, ~same)]
    pairs = np.stack(kinds, axis=1).reshape(-1, 2)
    return torch.stack([EXAMPLE.shrink(image, side) for image, _ in faces]), pairs, same[tuple(pairs.T)]


def main():
    parser = argparse.ArgumentParser(
        description=__doc__.splitlines()[0], epilog="Other arguments are the example's."
    )
    parser.add_argument("--data", type=Path, required=True, help="aligned faces of CelebA with labels.csv")
    parser.add_argument("--only", action="append", choices=SOURCES, help="leave the other sources out")
    own, rest = parser.parse_known_args()
    options = EXAMPLE.parse_options(rest)
    if not options.detector:
        parser.error("--detector is needed to align the photographs")
    split, detector = open_split(own.data), EXAMPLE.open_detector(options.detector)
    if options.lfw:
        tested, pairs, same = EXAMPLE.read_lfw(options.lfw, options.pairs, detector, options.side)
    else:
        tested, pairs, same = draw_pairs(Photographs(split.held_out, detector), options.side)
    figures = {}
    for source in own.only or SOURCES:
        start, network = time.process_time(), EXAMPLE.new_network(options.width, options.side)
        if source != "untrained":
            run = options.run / f"{source}-{options.people}x{options.per_person}"
            run.mkdir(parents=True, exist_ok=True)
            if source == "photographs":
                faces = Photographs(split.training, detector, options.people * options.per_person)
            else:
                faces = EXAMPLE.synthetic_people(options.people, options.per_person, source)
            checkpoint = run / f"side-{options.side}-width-{options.width}-epochs-{options.epochs}.pt"
            EXAMPLE.train(network, *EXAMPLE.collect(faces, run, 0, options.side), options.epochs, checkpoint)
        folds = EXAMPLE.fold_accuracies(EXAMPLE.similarities(network, tested, pairs), same)
        figures[source] = round(folds.mean(), 2)
        print(
            f"{source}: {figures[source]}%, in {time.process_time() - start:.0f} processor seconds",
            flush=True,
        )
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
