"""Measures what the clusters of portraits have in common: sex, age, or the brightness of the background.

    git clone https://github.com/faker-js/assets-person-portrait
    python tests/bench/bench_clusters.py assets-person-portrait [--detector YUNET] [--fairface FOLDER]

The 200 portraits were made by Stable Diffusion 3, and their prompts give sex and age. The background is the
outer eighth on both sides of an image's upper half. Each figure is the share of a property's variance that 8
clusters explain, as the median and the range over 10 seeds.

With --fairface, the last 2,000 validation images of FairFace are clustered too, at 128 pixels. That compares the
fixed framing which `portraits` uses with the detector.
"""

import argparse
import json
import re
import time
from dataclasses import replace
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_features
from facechain.gan.producing.clusters.face_attributes import MALE
from facechain.gan.producing.clusters.image_features import ClusterBy, FaceFraming, open_features
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.fairface import read_fairface

CLUSTERS = 8
SEEDS = 10
FAIRFACE_IMAGES = 2_000


def faker_portraits(root):
    files = sorted(root.glob("*male/512/*.jpg"))
    prompts = [
        json.loads((file.parents[1] / "metadata" / f"{file.stem}.json").read_text())["prompt"]
        for file in files
    ]
    images = np.array([Image.open(file).convert("RGB") for file in files])
    return images, {
        "sex": [file.parents[1].name == "male" for file in files],
        "age": [int(re.search(r"(\d+)-year-old", prompt)[1]) for prompt in prompts],
        "background": [np.hstack([image[:256, :64], image[:256, -64:]]).mean() for image in images],
    }


def fairface_faces(root):
    faces = read_fairface(root, "val")[-FAIRFACE_IMAGES:]
    images = np.array([decode_image(face.name, face.data, 128) for face in faces])
    return images, {"sex": [face.male for face in faces], "age": [face.older for face in faces]}


def explained(labels, values):
    values = np.asarray(values, dtype=float)
    means = np.bincount(labels, values) / np.bincount(labels)
    return 1 - (values - means[labels]).var() / values.var()


def measure(images, truth, options):
    features = open_features(options, sample=images)
    started = time.process_time()
    rows = features(images)
    figures = {"processor_ms_per_image": round((time.process_time() - started) * 1000 / len(images), 1)}
    runs = [
        cluster_features(rows, features, options=options, seed=bytes([seed]) * 32) for seed in range(SEEDS)
    ]
    for name, values in truth.items():
        shares = [explained(run.labels, values) for run in runs]
        figures[name] = np.percentile(shares, [50, 0, 100]).round(2).tolist()
    if options.by is ClusterBy.FACE:
        is_right = np.where(truth["sex"], rows[:, MALE] > 0.5, rows[:, MALE] <= 0.5)
        figures |= {"framing": features.framing, "without_face": runs[0].without_face}
        figures["sex_as_labelled"] = round(float(is_right.mean()), 3)
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("portraits", type=Path, help="a clone of faker-js/assets-person-portrait")
    parser.add_argument("--detector", type=Path, help="YuNet's file; by default it is downloaded")
    parser.add_argument("--fairface", type=Path, help="FairFace with its label files")
    given = parser.parse_args()
    pixels = ClusteringOptions(clusters=CLUSTERS, detector=given.detector)
    face = replace(pixels, by=ClusterBy.FACE)
    portraits = faker_portraits(given.portraits)
    results = {"by pixels": measure(*portraits, pixels), "by face": measure(*portraits, face)}
    if given.fairface:
        faces = fairface_faces(given.fairface)
        results["FairFace by pixels"] = measure(*faces, pixels)
        for framing in (FaceFraming.FAIRFACE, FaceFraming.DETECT):
            results[f"FairFace by face, {framing}"] = measure(*faces, replace(face, framing=framing))
    print(json.dumps(results))


if __name__ == "__main__":
    main()
