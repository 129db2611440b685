"""Times the release filter on faces of 64 pixels, and compares its decisions with those of an exact decomposition.

    make bench BENCH=release_filter ARGS="celeba64.zip 320 20000"

The last 900 faces of the data set are never references. Their people stand in for generated faces.
"""

import argparse
import json
import time
from pathlib import Path
from unittest.mock import patch

import numpy as np
from scipy.sparse.linalg import eigsh

from facechain.gan.producing.filtering import release_filter
from facechain.gan.producing.filtering.build_release_filter import calibrate_filter
from facechain.gan.real_faces.datasets import open_dataset

OTHERS = 900


def exact_directions(centred, count):
    """Return the covariance's leading eigenvectors, converged to machine precision."""
    if len(centred) < centred.shape[1]:
        return np.linalg.svd(centred, full_matrices=False)[2][:count].T
    return eigsh(centred.T @ centred, count)[1][:, ::-1]


def probes_of(copies, others):
    noise = np.random.default_rng(0).normal(0, 20, copies.shape)
    return {
        "copies": copies,
        "mirrored": copies[:, :, ::-1],
        "noisy": (copies + noise).clip(0, 255).astype(np.uint8),
        **{f"shifted_{pixels}": np.roll(copies, pixels, axis=2) for pixels in (1, 2, 3)},
        "others": others,
    }


def measure(faces, probes):
    begun, rate = time.process_time(), 1e-5 if len(faces) > 2_000 else 1e-4
    found = calibrate_filter(faces, holdout_share=0.125 if len(faces) > 2_000 else 0.5, false_match_rate=rate)
    found.check(probes["others"][:5])
    figures = {"cpu_seconds": round(time.process_time() - begun, 1), "threshold": found.calibration.threshold}
    return figures | {name: int((~found.check(images).accepted).sum()) for name, images in probes.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path)
    parser.add_argument("counts", type=int, nargs="+")
    options, begun = parser.parse_args(), time.process_time()
    everyone = open_dataset(options.data, resolution=64)
    print(json.dumps({"read": len(everyone), "cpu_seconds": round(time.process_time() - begun, 1)}))
    for count in options.counts:
        faces = everyone.subset(
            np.isin(np.arange(len(everyone)), np.linspace(0, len(everyone) - OTHERS - 1, count).astype(int))
        )
        probes = probes_of(faces.images[:: max(1, count // 1_000)], everyone.images[-OTHERS:])
        print(json.dumps({"faces": len(faces), **measure(faces, probes)}), flush=True)
        with patch.object(release_filter, "principal_directions", exact_directions):
            print(json.dumps({"exact": True, **measure(faces, probes)}), flush=True)


if __name__ == "__main__":
    main()
