"""Judges a portrait generator against real faces that it never saw, and compares the figures with its goals.

Real faces are the good photographs of FairFace's folder `val`. Use `--validation` to choose between models. A part is
skipped if its input is not named. The last line of the output holds all figures as JSON; shares are in per cent.

Run: make bench BENCH=portraits ARGS="--fairface FAIRFACE --data celeba64.zip --recognizer FILE --sheet faces.png"
"""

import argparse
import json
import time
from pathlib import Path

import cv2
import torch
from anonymize.figures import report_goals, show
from portraits import goals
from portraits.faces import Faces
from threadpoolctl import threadpool_limits

from facechain.gan.base.malloc_tuning import keep_large_blocks
from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.media.portraits.options import SAMPLINGS

PARTS = {
    "selection": (goals.selection, "fairface"),
    "realism": (goals.realism, "fairface"),
    "people": (goals.people, "recognizer"),
    "attributes": (goals.attributes, "fairface"),
    "closeness": (goals.closeness, "fairface"),
    "runtimes": (goals.runtimes, "fairface"),
}
"""For each part: its function, and the option that it needs."""


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("--generator", default="portraits", help="a built-in name, an ONNX file or a run folder")
    add("--fairface", type=Path, required=True, help="FairFace as it is published")
    add("--run", type=Path, help="a training run on FairFace, whose labels save a quarter of an hour")
    add("--data", type=Path, help="aligned faces of CelebA with labels.csv, for the smile")
    add("--recognizer", type=Path, help="a face recogniser in ONNX form, as for the anonymiser's benchmark")
    add("--detector", type=Path, help="YuNet's file; without it, it is downloaded")
    add("--faces", type=int, default=1000, help="faces on each side of a comparison [default: 1000]")
    add("--judge-faces", type=int, default=6000, help="real faces that the judges learn from [default: 6000]")
    add("--variety", choices=SAMPLINGS, default="normal", help="the goals are those of normal")
    add("--validation", action="store_true", help="judge on the held-out part of `train`, to choose a model")
    add("--part", action="append", choices=PARTS, help="leave the other parts out")
    add(
        "--sheet",
        type=Path,
        help="write the first 100 faces into this PNG file, to count their defects by eye",
    )
    add(
        "--cache",
        type=Path,
        help="a folder of your own, for pickles of what does not depend on the generator",
    )
    return parser.parse_args()


def main():
    options = parse()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    threadpool_limits(1)
    keep_large_blocks()
    faces = Faces(options)
    figures = {"generator": faces.generator.digest.hex()}
    if options.sheet:
        options.sheet.write_bytes(sample_grid(faces.batch(100)[0], columns=10, scale=1))
    for name in options.part or PARTS:
        measure, needed = PARTS[name]
        if not getattr(options, needed):
            print(f"The part {name} is skipped, because it needs --{needed}.")
            continue
        start = time.process_time()
        figures[name] = measure(faces, options.faces)
        show(name, figures[name])
        print(f"The part {name} took {time.process_time() - start:.0f} s.", flush=True)
    figures["goals"] = report_goals(goals.goals(figures))
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
