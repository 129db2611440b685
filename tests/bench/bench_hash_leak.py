"""Measures what a perceptual hash reveals about a face.

A linear map from hashes to pixels is fitted to training faces, and draws held-out people from their hashes alone. The JSON
line has the balanced accuracies of the anonymiser's judges, in per cent, on the real faces and on the drawn ones.
Each judge learns from faces of the kind that it is tested on, as an attacker's would.

Run: make bench BENCH=hash_leak ARGS=celeba64.zip
"""

import argparse
import json
from pathlib import Path

import numpy as np
from anonymize.judges import AttributeJudges
from sklearn.linear_model import Ridge

from facechain.gan.research.anonymizer_training.training_data import open_split, read_attributes
from facechain.media.pixels.perceptual_hashing import HASH_BYTES, perceptual_hashes

TRAINING_FACES = 2500


def labelled(data, faces, limit=None):
    """Return the images and attributes of the first faces that have attributes."""
    labels = read_attributes(data, faces)
    known = np.flatnonzero(np.isfinite(labels).all(axis=1))[:limit]
    return np.asarray(faces.images)[known], labels[known]


def hash_bits(images):
    hashes = np.frombuffer(b"".join(perceptual_hashes(images)), np.uint8).reshape(-1, HASH_BYTES)
    return np.unpackbits(hashes, axis=1)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("data", type=Path, help="aligned faces, with people and attributes in labels.csv")
    data = parser.parse_args().data
    split = open_split(data)
    training, labels = labelled(data, split.training, TRAINING_FACES)
    tested, truth = labelled(data, split.held_out)
    inverse = Ridge().fit(hash_bits(training), training.reshape(len(training), -1))

    def drawn(images):
        return inverse.predict(hash_bits(images)).clip(0, 255).astype(np.uint8).reshape(images.shape)

    figures = {
        "real": AttributeJudges(training, labels).judge(tested, truth),
        "drawn": AttributeJudges(drawn(training), labels).judge(drawn(tested), truth),
    }
    print(json.dumps({"bench": "hash_leak", "training": len(training), "tested": len(tested)} | figures))


if __name__ == "__main__":
    main()
