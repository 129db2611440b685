"""Measures whether the check for a few faces and the intervals of `evaluate` can be trusted, and what the charts cost.

    python tests/bench/bench_evaluation.py collapse FACES [GENERATOR ...]
    python tests/bench/bench_evaluation.py intervals FACES [GENERATED REAL TRIALS]
    python tests/bench/bench_evaluation.py charts [FOLDER]

FACES is a data set of at least 2,000 aligned faces. `intervals` draws samples from 2,000 of them and 2,000 faces of
celeba-32, and counts how often an interval contains the mean of all trials. `charts` also runs with release 0.14.0.
"""

import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import numpy as np

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_images
from facechain.gan.producing.clusters.files import write_clustering
from facechain.gan.producing.clusters.image_features import ClusterBy
from facechain.gan.real_faces.datasets import open_dataset

POOL = 2_000


def generated(generator, count):
    renderer = Renderer(open_any_generator(generator)[0], seed=bytes(32), device="cpu")
    return np.stack([pixels for _, pixels in renderer.render(range(count))])


def collapse(faces, *generators):
    from facechain.gan.training.collapse import Distinctness

    real, draw = open_dataset(Path(faces), resolution=32).images[: 30 * 64], np.random.default_rng(0)
    rows, columns = np.mgrid[:32, :32]
    is_background = (((columns - 15.5) / 11) ** 2 + ((rows - 17) / 14) ** 2 > 1)[..., None]
    lit = real[::64].repeat(64, axis=0) * draw.uniform(0.5, 1.2, (len(real), 1, 1, 3))
    sets = {
        "real faces": real,
        "real faces on white": np.where(is_background, np.uint8(255), real),
        "one face in varying light": (lit + draw.normal(0, 5, real.shape)).clip(0, 255).astype(np.uint8),
        "one face on many backgrounds": np.where(is_background, real, real[::64].repeat(64, axis=0)),
        **{name: generated(name, 5 * 64) for name in ("celeba-32", "portraits", *generators)},
    }
    for name, images in sets.items():
        results = [Distinctness.of(part) for part in np.split(images, len(images) // 64)]
        whole, middle = [item.whole for item in results], [item.middle for item in results]
        spans = f"whole {min(whole):.2f} to {max(whole):.2f}, middle {min(middle):.2f} to {max(middle):.2f}"
        print(f"{name}: {spans}; warnings: {sum(item.is_low() for item in results)} of {len(results)}")


def intervals(faces, ours=150, theirs=50, trials=100):
    from facechain.gan.measuring.metrics.extractors import EFFICIENTNET, Features, open_network
    from facechain.gan.measuring.metrics.feature_metrics import Sample, compare
    from facechain.gan.measuring.metrics.pixel_statistics import compare_pairs, compare_statistics

    network, draw, results = open_network(EFFICIENTNET), np.random.default_rng(0), defaultdict(list)
    pools = generated("celeba-32", POOL), open_dataset(Path(faces), resolution=32).images[:POOL]
    features = [network.features(pool).pooled for pool in pools]
    for seed in range(int(trials)):
        chosen = [draw.choice(POOL, int(count), replace=False) for count in (ours, theirs)]
        images = [pool[rows] for pool, rows in zip(pools, chosen, strict=True)]
        samples = [
            Sample(name="faces", features=Features(pooled=pool[rows]))
            for pool, rows in zip(features, chosen, strict=True)
        ]
        measures = compare(*samples, network, seed=seed, rounds=5) + compare_statistics(*images)
        for measure in measures + compare_pairs(*images, seed=seed):
            if measure.low is not None:
                results[measure.name, measure.left].append((measure.value, measure.low, measure.high))
    for (name, left), rows in results.items():
        values, lows, highs = np.array(rows).T
        print(f"{name}, {left}: {np.mean((lows <= values.mean()) & (values.mean() <= highs)):.0%}")


def charts(folder=None):
    for generator, count, clusters in (
        ("portraits", 24, 3),
        ("celeba-32", 1_000, 125),
        ("portraits", 1_000, 125),
    ):
        images, options = generated(generator, count), ClusteringOptions(clusters=clusters)
        options = options.for_portraits() if generator == "portraits" else options
        clustering, seconds = cluster_images(images, options=options, seed=bytes(32)), []
        with tempfile.TemporaryDirectory() as scratch:
            out = Path(folder or scratch, f"{generator}-{count}")
            for _ in range(5):
                started = time.process_time()
                write_clustering(clustering, list(map(str, range(count))), images, out)
                seconds.append(time.process_time() - started)
            largest = max(path.stat().st_size for path in out.glob("*.png")) / 2**20
        by = options.by or ClusterBy.PIXELS
        print(f"{count} of {generator}, by {by}: {np.median(seconds):.2f} s; largest chart {largest:.1f} MiB")


if __name__ == "__main__":
    {"collapse": collapse, "intervals": intervals, "charts": charts}[sys.argv[1]](*sys.argv[2:])
