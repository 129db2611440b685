"""An epoch of `ImageDataset` beside one of torchvision's `ImageFolder`; prints a JSON line for each kind of image.

There are PORTRAITS (default 20,000) copies of 200 portraits with their labels, and PHOTOGRAPHS (default 500) JPEG files
of 2,400 x 1,600 pixels. Both loaders crop the same files and collate batches of 64, without workers and with two.
They take turns, and each figure is the least of three epochs, in seconds. `open` is the time of the constructor.

Run: PYTHONPATH=tests python tests/bench/bench_loading.py [PORTRAITS [PHOTOGRAPHS]]
"""

import io
import json
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from torch.utils.data import DataLoader
from torchvision import transforms
from torchvision.datasets import ImageFolder

from facechain.client import ImageDataset
from facechain.gan import produce
from facechain.media.dataset.table import read_metadata, write_metadata

PASSES = 3
DIFFERENT = 200
TRANSFORM = transforms.Compose([transforms.CenterCrop(128), transforms.PILToTensor()])


def photograph(portrait):
    """Enlarge a portrait, and add grain, so that its file has the size of a camera's."""
    pixels = np.asarray(Image.open(io.BytesIO(portrait)).resize((2400, 1600), Image.Resampling.BICUBIC))
    grain = np.random.default_rng(0).normal(0, 6, pixels.shape)
    file = io.BytesIO()
    Image.fromarray((pixels + grain).clip(0, 255).astype(np.uint8)).save(file, "JPEG", quality=90)
    return file.getvalue()


def write_set(folder, files, rows, count, suffix):
    (folder / "images").mkdir(parents=True)
    names = [f"images/{number:08d}{suffix}" for number in range(count)]
    for number, name in enumerate(names):
        (folder / name).write_bytes(files[number % len(files)])
    write_metadata(
        folder, (rows[number % len(rows)] | {"file_name": name} for number, name in enumerate(names))
    )


def timed(work):
    begun = time.perf_counter()
    result = work()
    return result, time.perf_counter() - begun


def epoch_seconds(data_set, workers):
    loader = DataLoader(data_set, 64, shuffle=True, num_workers=workers, persistent_workers=bool(workers))
    next(iter(loader))  # starts the workers
    while True:
        yield timed(lambda: sum(1 for _ in loader))[1]


def compare(folder):
    opened = {
        kind.__name__: timed(lambda kind=kind: kind(folder, TRANSFORM))
        for kind in (ImageDataset, ImageFolder)
    }
    figures = {"open": {name: round(seconds, 2) for name, (_, seconds) in opened.items()}}
    for workers in (0, 2):
        turns = zip(
            range(PASSES),
            *(epoch_seconds(data_set, workers) for data_set, _ in opened.values()),
            strict=False,
        )
        _, ours, theirs = map(min, zip(*turns, strict=True))
        figures[f"{workers} workers"] = {
            "ImageDataset": round(ours, 2),
            "ImageFolder": round(theirs, 2),
            "ratio": round(ours / theirs, 2),
        }
    return figures


def main(portraits="20000", photographs="500"):
    with tempfile.TemporaryDirectory() as work:
        batch = produce(Path(work, "batch"), count=DIFFERENT, data_dir=Path(work, "data"))
        files, rows = [path.read_bytes() for path in batch.images], list(read_metadata(Path(batch)))
        torch.set_num_threads(1)
        for kind, count, contents, suffix in (
            ("portraits", int(portraits), files, ".png"),
            ("photographs", int(photographs), list(map(photograph, files[:5])), ".jpg"),
        ):
            if count:
                write_set(Path(work, kind), contents, rows, count, suffix)
                print(json.dumps({kind: count, **compare(Path(work, kind))}), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
