"""Faces from their generation until three nodes have them in a block, by `facechain produce`; prints a JSON line.

`images_per_second` is the median of ROUNDS (default 3), each with IMAGES (default 3,000) faces of GENERATOR (default
`portraits`) in 125 clusters, without a release filter. The floor is the generator alone on all cores, before each round.

Run: PYTHONPATH=tests python tests/bench/bench_produce.py [IMAGES] [ROUNDS] [GENERATOR]
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

from facechain.gan.faces.generation import Renderer
from facechain.gan.faces.load_generator import open_any_generator
from support.trial import synced_write_ms, trial_network

NODES: Final = 3
FLOOR_IMAGES: Final = 512


def generated_per_second(generator: str) -> float:
    """Return the rate of pixels alone, without files."""
    renderer = Renderer(open_any_generator(generator)[0], seed=bytes(32), device="auto")
    begun = time.perf_counter()
    return sum(1 for _ in renderer.render(range(FLOOR_IMAGES))) / (time.perf_counter() - begun)


def main(words: list[str]) -> None:
    *numbers, generator = [*words, *("3000", "3", "portraits")[len(words) :]]
    images, rounds = map(int, numbers)
    with tempfile.TemporaryDirectory(prefix="facechain-produce-") as name:
        place = Path(name)
        with trial_network(place / "network", NODES) as trial:
            seconds, floors = [], []
            for number in range(rounds):
                floors.append(generated_per_second(generator))
                arguments = (f"--generator={generator}", f"--count={images}", f"--out={place}/batch-{number}")
                seconds.append(trial.seconds_to_seal("produce", *arguments, "--key", "producer"))
                trial.wait_for_images(images * (number + 1))
        synced = synced_write_ms(place)
    result = {
        "bench": "produce",
        "generator": generator,
        "images": images,
        "images_per_second": round(images / median(seconds), 1),
        "floor_images_per_second": round(median(floors), 1),
        "rounds": rounds,
        "synced_write_ms": synced,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
