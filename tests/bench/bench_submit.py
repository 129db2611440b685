"""A folder of images from `facechain submit` until the first node has them and three nodes their blocks.

Prints a JSON line: `seconds` is the median of ROUNDS (default 5), each with IMAGES (default 20,000) images of 32x32
that are new. `read_cpu_ms` is the processor time that `submit --dry-run` takes for one of them. The floor is a plain
loop on one core that reads, decodes, hashes and copies the same files.

Run: PYTHONPATH=tests python tests/bench/bench_submit.py [IMAGES] [ROUNDS]
"""

from __future__ import annotations

import hashlib
import io
import json
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np
from PIL import Image

from support.trial import Trial, children_seconds, synced_write_ms, trial_network

NODES: Final = 3
SIDE: Final = 32
COARSE: Final = 6
"""Pixels a side from which an image is enlarged: it packs about as well as a face."""


def write_images(folder: Path, count: int, seed: int) -> None:
    """Write smooth pictures with a little noise."""
    folder.mkdir()
    draw = np.random.default_rng(seed)
    for number in range(count):
        coarse = Image.fromarray(draw.integers(0, 256, (COARSE, COARSE, 3), dtype=np.uint8))
        smooth = np.asarray(coarse.resize((SIDE, SIDE), Image.Resampling.BICUBIC), dtype=np.int16)
        noisy = smooth + draw.integers(-4, 5, smooth.shape, dtype=np.int16)
        Image.fromarray(noisy.clip(0, 255).astype(np.uint8)).save(folder / f"{number:08d}.png")


def read_ms(trial: Trial, folder: Path, count: int) -> float:
    """Return the processor time of a dry run for one image."""
    before = children_seconds()
    trial.run("submit", "--batch", str(folder), "--dry-run")
    return 1_000 * (children_seconds() - before) / count


def floor_seconds(folder: Path, out: Path) -> float:
    """Return the time of the plain loop."""
    out.mkdir()
    begun = time.perf_counter()
    for path in folder.iterdir():
        data = path.read_bytes()
        with Image.open(io.BytesIO(data)) as image:
            hashlib.sha256(image.tobytes())
        (out / hashlib.sha256(data).hexdigest()).write_bytes(data)
    return time.perf_counter() - begun


def main(words: list[str]) -> None:
    numbers = [int(word) for word in words]
    images, rounds = [*numbers, *(20_000, 5)[len(numbers) :]]
    reading, seconds, floors = [], [], []
    with tempfile.TemporaryDirectory(prefix="facechain-submit-") as name:
        place = Path(name)
        with trial_network(place / "network", NODES) as trial:
            for number in range(rounds):
                folder = place / f"images-{number}"
                write_images(folder, images, number)
                trial.wait_for_images(images * number)  # so that fetching them slows nothing
                floors.append(floor_seconds(folder, place / f"copies-{number}"))
                reading.append(read_ms(trial, folder, images))
                seconds.append(trial.seconds_to_seal("submit", "--batch", str(folder), "--key", "submitter"))
        synced = synced_write_ms(place)
    result = {
        "bench": "submit",
        "images": images,
        "seconds": round(median(seconds), 2),
        "read_cpu_ms": round(median(reading), 3),
        "floor_seconds": round(median(floors), 2),
        "rounds": rounds,
        "synced_write_ms": synced,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
