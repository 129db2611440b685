"""Time and quality of the grouping of `anonymize --k`; prints a JSON line.

`time_ratio` is the processor time for ten times PEOPLE (default 30,000) divided by that for PEOPLE. It should be
near 10, and is 100 for a quadratic method. `spread_ratio` is the root mean square distance of people from their
group's mean, divided by that of MDAV over the whole set.

The people are drawn at random. With FACES, a folder or zip of aligned crops, the quality is measured on its images.

Run: python tests/bench/bench_grouping.py [PEOPLE] [FACES]
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path
from typing import Final

import numpy as np

from facechain.gan.data.aligned_crops import open_aligned_crops
from facechain.media.anonymization.alignment import Array
from facechain.media.anonymization.crop_geometry_and_attributes import VALUES, scaled
from facechain.media.anonymization.k_anonymous import CHUNK, _group_block, group_points
from facechain.media.anonymization.painter import shipped_painter

K: Final = 10


def drawn(people: int) -> Array:
    return np.random.default_rng(0).normal(size=(people, len(VALUES))).astype(np.float32)


def described(faces: Path) -> Array:
    images, painter = open_aligned_crops(faces).images, shipped_painter()
    return scaled(
        np.concatenate([painter.describe(images[at : at + CHUNK]) for at in range(0, len(images), CHUNK)])
    )


def seconds(points: Array) -> float:
    begun = time.process_time()
    group_points(points, K)
    return time.process_time() - begun


def spread(points: Array, groups: list[Array]) -> float:
    return float(np.sqrt(sum(len(group) * points[group].var(axis=0).sum() for group in groups) / len(points)))


def main() -> None:
    people = int(sys.argv[1]) if len(sys.argv) > 1 else 30_000
    few, many = (min(seconds(drawn(count)) for _ in range(3)) for count in (people, 10 * people))
    points = described(Path(sys.argv[2])) if len(sys.argv) > 2 else drawn(people)
    ratio = spread(points, group_points(points, K)) / spread(points, _group_block(points, K))
    figures = {"seconds": few, "time_ratio": many / few, "spread_people": len(points), "spread_ratio": ratio}
    print(json.dumps({"people": people, "k": K} | {name: round(value, 3) for name, value in figures.items()}))


if __name__ == "__main__":
    main()
