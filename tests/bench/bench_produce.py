"""Faces from their generation until three nodes have them in a block, by `facechain produce`; prints a JSON line.

`images_per_second` is the median of ROUNDS (default 5), each with IMAGES (default 20,000) faces of the embedded
generator in 125 clusters, without a release filter. The floor is the generator alone on all cores, before each round.

Run: PYTHONPATH=tests python tests/bench/bench_produce.py [IMAGES] [ROUNDS]
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

from facechain.gan.device import open_device
from facechain.gan.faces.generation import Renderer
from facechain.gan.faces.load_generator import open_generator
from support.trial import synced_write_ms, trial_network

NODES: Final = 3
FLOOR_IMAGES: Final = 2_048


def generated_per_second() -> float:
    """Return the rate of pixels alone, without files."""
    renderer = Renderer(open_generator(None)[0], seed=bytes(32), device=open_device("auto", bf16=False))
    begun = time.perf_counter()
    return sum(1 for _ in renderer.render(range(FLOOR_IMAGES))) / (time.perf_counter() - begun)


def main(words: list[str]) -> None:
    numbers = [int(word) for word in words]
    images, rounds = [*numbers, *(20_000, 5)[len(numbers) :]]
    with tempfile.TemporaryDirectory(prefix="facechain-produce-") as name:
        place = Path(name)
        with trial_network(place / "network", NODES) as trial:
            seconds, floors = [], []
            for number in range(rounds):
                floors.append(generated_per_second())
                arguments = ("--count", str(images), "--out", str(place / f"batch-{number}"))
                seconds.append(trial.seconds_to_seal("produce", *arguments, "--key", "producer"))
                trial.wait_for_images(images * (number + 1))
        synced = synced_write_ms(place)
    result = {
        "bench": "produce",
        "images": images,
        "images_per_second": round(images / median(seconds), 1),
        "floor_images_per_second": round(median(floors), 1),
        "rounds": rounds,
        "synced_write_ms": synced,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
