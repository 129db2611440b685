"""Trains the manual's example recogniser on nothing, on portraits, on photographs and on both, and compares the results.

Without `--lfw`, it is tested on pairs of CelebA's held-out people. Choose a recipe that way, and only report LFW.
The last line of the output holds the accuracies as JSON, in per cent. WORK keeps images and checkpoints for the next call.

Run: make bench BENCH=recognition ARGS="WORK --data celeba64.zip --detector yunet.onnx --lfw LFW --pairs pairs.txt"
"""

import argparse
import json
import runpy
import time
from functools import cached_property
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np

from facechain.gan.real_faces.datasets import people_of
from facechain.gan.research.anonymizer_training.training_data import open_split

EXAMPLE = SimpleNamespace(
    **runpy.run_path(str(Path(__file__).parents[2] / "docs/examples/train_recognizer.py"))
)
SOURCES = ("untrained", "normal", "high", "photographs")
PAIRS = 3_000


class Photographs:
    """The first `count` faces of a set in the order of their people, framed like portraits."""

    def __init__(self, faces, detector, zooms, count=None):
        people = np.unique(people_of(faces), return_inverse=True)[1]
        rows = np.argsort(people, stable=True)[:count]
        self.images, self.people, self.detector, self.zooms = (
            faces.images[rows],
            people[rows],
            detector,
            zooms,
        )

    def __len__(self):
        return len(self.images)

    def __getitem__(self, index):
        enlarged = cv2.resize(self.images[index], (160, 160), interpolation=cv2.INTER_CUBIC)
        return EXAMPLE.align(enlarged, self.detector, self.zooms), {"person": int(self.people[index])}


def draw_pairs(people):
    """Return a test in the form of LFW's, in which pairs of one person alternate with pairs of two."""
    same, rng = people[:, None] == people, np.random.default_rng(0)
    kinds = [rng.choice(np.argwhere(np.triu(kind, 1)), PAIRS, replace=False) for kind in (same, ~same)]
    pairs = np.stack(kinds, axis=1).reshape(-1, 2)
    return pairs, same[tuple(pairs.T)]


class Experiment:
    """Trains and tests networks with the example's options. What is finished is read from the folder `options.run`."""

    def __init__(self, split, options):
        self.split, self.options, self.detector = split, options, EXAMPLE.open_detector(options.detector)

    @cached_property
    def test(self):
        options = self.options
        if options.lfw:
            return EXAMPLE.read_lfw(options.lfw, options.pairs, self.detector, options.side)
        faces = Photographs(self.split.held_out, self.detector, EXAMPLE.TEST_ZOOMS)
        images, people = EXAMPLE.collect(faces, self.folder("held-out"), 0, options.side)
        return images, *draw_pairs(people.numpy())

    def folder(self, name):
        (self.options.run / name).mkdir(parents=True, exist_ok=True)
        return self.options.run / name

    def checkpoint(self, folder, epochs):
        return self.folder(folder) / f"side-{self.options.side}-width-{self.options.width}-epochs-{epochs}.pt"

    def untrained(self):
        return EXAMPLE.new_network(self.options.width, self.options.side)

    def on_portraits(self, variety):
        options, network = self.options, self.untrained()
        checkpoint = self.checkpoint(f"{variety}-{options.people}x{options.per_person}", options.epochs)
        faces = EXAMPLE.synthetic_people(options.people, options.per_person, variety)
        EXAMPLE.train(
            network, *EXAMPLE.collect(faces, checkpoint.parent, 0, options.side), options.epochs, checkpoint
        )
        return network

    def on_photographs(self, count, epochs, *, continued):
        options, chunk = self.options, EXAMPLE.SAVE_IMAGES
        network, name = self.untrained(), f"photographs-{count}"
        if continued:
            network = self.on_portraits(options.variety)
            name += f"-after-{options.variety}-{options.people}x{options.per_person}x{options.epochs}"
        # All counts share their first files of images, so only whole files are asked for.
        faces = Photographs(
            self.split.training, self.detector, EXAMPLE.TRAINING_ZOOMS, count + -count % chunk
        )
        images, people = EXAMPLE.collect(faces, self.folder("photographs"), 0, options.side)
        checkpoint = self.checkpoint(name, epochs)
        EXAMPLE.train(network, images[:count], people[:count], epochs, checkpoint, continued=continued)
        return network

    def on_source(self, source):
        options = self.options
        if source == "photographs":
            return self.on_photographs(options.people * options.per_person, options.epochs, continued=False)
        return self.untrained() if source == "untrained" else self.on_portraits(source)

    def measure(self, name, network):
        """Print and return the accuracy, its standard error, and the share of true pairs accepted at 1% of strangers."""
        images, pairs, same = self.test
        accuracy, error, accepted = EXAMPLE.measure(EXAMPLE.similarities(network, images, pairs), same)
        print(
            f"{name}: {accuracy:.2f}% ± {error:.2f}, and {accepted:.1f}% of true pairs at 1% of strangers; "
            f"after {time.process_time():.0f} processor seconds",
            flush=True,
        )
        return accuracy, error, accepted


def plot(path, counts, alone, continued, portraits):
    """Draw the accuracy and the accepted true pairs over the number of photographs."""
    from matplotlib.figure import Figure

    figure = Figure(figsize=(8, 3.4), layout="constrained")
    titles = {0: "Accuracy, with its standard error", 2: "True pairs accepted at 1% of strangers"}
    for axes, (column, title) in zip(figure.subplots(1, 2), titles.items(), strict=True):
        for label, rows, marker in (
            ("portraits, then photographs", continued, "o"),
            ("photographs alone", alone, "s"),
        ):
            errors = None if column else [row[1] for row in rows]
            axes.errorbar(
                counts, [row[column] for row in rows], errors, marker=marker, capsize=3, label=label
            )
        axes.axhline(portraits[column], color="grey", linestyle="--", label="portraits alone")
        axes.set(title=title, xscale="log", xlabel="real photographs")
        axes.set_xticks(counts, [f"{count:,}" for count in counts])
        axes.minorticks_off()
        axes.yaxis.set_major_formatter("{x:g}%")
        axes.grid(alpha=0.3)
    figure.legend(*axes.get_legend_handles_labels(), loc="outside lower center", ncols=3, frameon=False)
    figure.savefig(path, dpi=110)


def row(text):
    count, alone, continued = map(int, text.split(":"))
    return count, alone, continued


def main():
    parser = argparse.ArgumentParser(
        description=__doc__.splitlines()[0], epilog="Other arguments are the example's."
    )
    parser.add_argument("--data", type=Path, required=True, help="aligned faces of CelebA with labels.csv")
    parser.add_argument("--only", action="append", choices=SOURCES, help="leave the other sources out")
    parser.add_argument(
        "--rows",
        nargs="+",
        type=row,
        default=[],
        metavar="COUNT:ALONE:CONTINUED",
        help="compare COUNT photographs alone, for ALONE epochs, with portraits and then CONTINUED epochs on them",
    )
    parser.add_argument("--plot", type=Path, help="draw the rows into this image file")
    own, rest = parser.parse_known_args()
    options = EXAMPLE.parse_options(rest)
    if not options.detector:
        parser.error("--detector is needed to align the photographs")
    if own.plot and (own.only or not own.rows):
        parser.error("--plot needs --rows, and no --only")
    experiment, figures, alone, continued = Experiment(open_split(own.data), options), {}, [], []
    for source in own.only or ([options.variety] if own.rows else SOURCES):
        figures[source] = experiment.measure(source, experiment.on_source(source))
    for count, *epochs in own.rows:
        for kind, results, number in zip(
            ("alone", "after portraits"), (alone, continued), epochs, strict=True
        ):
            name = f"{count} photographs {kind}, {number} epochs"
            network = experiment.on_photographs(count, number, continued=results is continued)
            figures[name] = experiment.measure(name, network)
            results.append(figures[name])
    if own.plot:
        plot(own.plot, [count for count, *_ in own.rows], alone, continued, figures[options.variety])
    print(json.dumps({name: round(result[0], 2) for name, result in figures.items()}))


if __name__ == "__main__":
    main()
