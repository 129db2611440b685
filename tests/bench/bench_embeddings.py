"""Measures the memory in which `--recognizer` compares many embeddings with as many real ones.

The vectors are random. The last line of the output is JSON, and the run fails above 1 GB.

Run: make bench BENCH=embeddings ARGS="--count 100000 --dimensions 512"
"""

import argparse
import json
import resource
import time

import numpy as np

from facechain.gan.models.recognition.real_people import RealPeople
from facechain.gan.models.recognition.similarity import slices, unit_rows
from facechain.gan.producing.filtering.release_filter import DEFAULT_FALSE_MATCH_RATE

BYTES_MAX = 10**9


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--count", type=int, default=100_000, help="vectors on each side")
    parser.add_argument("--dimensions", type=int, default=512)
    parser.add_argument("--stop", type=int, help="keep all vectors in memory, but compare only this many")
    options = parser.parse_args()
    rng, rows = np.random.default_rng(0), np.arange(options.count)
    real, probes = (
        unit_rows(rng.standard_normal((options.count, options.dimensions), np.float32)) for _ in "ab"
    )
    people = RealPeople(real, rows // 4, rows, DEFAULT_FALSE_MATCH_RATE)
    scores = np.concatenate(
        [people.nearest(probes[part])[0] for part in slices(options.stop or options.count)]
    )
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    figures = {
        "compared": len(scores),
        "false_match_rate": float(-np.log((scores < people.threshold.value).mean()) / options.count),
        "peak_megabytes": peak // 10**6,
        "processor_seconds": round(time.process_time()),
    }
    print(json.dumps(figures))
    raise SystemExit(peak > BYTES_MAX)


if __name__ == "__main__":
    main()
