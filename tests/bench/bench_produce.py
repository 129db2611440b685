"""Faces from their generation until three nodes have them in a block, by `facechain produce`; prints a JSON line.

`images_per_second` is the median of ROUNDS (default 3), each with IMAGES (default 3,000) faces of GENERATOR (default
`portraits`) in 125 clusters, without a release filter. Two floors are measured on all cores before each round.
`floor_images_per_second` is the generator alone. `encoded_floor_images_per_second` adds encoding and hashing the PNG
files in memory, which no program that writes the same files can avoid.

Run: PYTHONPATH=tests python tests/bench/bench_produce.py [IMAGES] [ROUNDS] [GENERATOR]
"""

import hashlib
import json
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

import numpy as np

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.media.pixels.png_encoding import PngEncoding, encode_png
from facechain.system.resources import usable_cores
from facechain.system.workers.worker_calls import map_in_threads
from support.trial import synced_write_ms, trial_network

NODES: Final = 3
FLOOR_IMAGES: Final = 512


def floors_per_second(generator: str) -> tuple[float, float]:
    """Return the rate of generating pixels alone, and that of generating and encoding them."""
    renderer = Renderer(open_any_generator(generator)[0], seed=bytes(32), device="auto")
    encoding = PngEncoding.for_new_files(are_portraits=renderer.portraits is not None)
    begun = time.perf_counter()
    images = np.stack([image for _, image in renderer.render(range(FLOOR_IMAGES))])
    generated = time.perf_counter()
    list(
        map_in_threads(
            lambda image: hashlib.sha256(encode_png(image, encoding)), images, threads=usable_cores()
        )
    )
    return FLOOR_IMAGES / (generated - begun), FLOOR_IMAGES / (time.perf_counter() - begun)


def main(words: list[str]) -> None:
    *numbers, generator = [*words, *("3000", "3", "portraits")[len(words) :]]
    images, rounds = map(int, numbers)
    with tempfile.TemporaryDirectory(prefix="facechain-produce-") as name:
        place = Path(name)
        with trial_network(place / "network", NODES) as trial:
            seconds, floors = [], []
            for number in range(rounds):
                floors.append(floors_per_second(generator))
                arguments = (f"--generator={generator}", f"--count={images}", f"--out={place}/batch-{number}")
                seconds.append(trial.seconds_to_seal("produce", *arguments, "--key", "producer"))
                trial.wait_for_images(images * (number + 1))
        synced = synced_write_ms(place)
    result = {
        "bench": "produce",
        "generator": generator,
        "images": images,
        "images_per_second": round(images / median(seconds), 1),
        "floor_images_per_second": round(median(alone for alone, _ in floors), 1),
        "encoded_floor_images_per_second": round(median(encoded for _, encoded in floors), 1),
        "rounds": rounds,
        "synced_write_ms": synced,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
