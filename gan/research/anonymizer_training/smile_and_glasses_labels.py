"""Adds labels for smiles and glasses to the FairFace data set, which has none.

`fairface_seed_labels.json` holds examples that a model has labelled. A kernel regression on histograms of
image gradients learns from these examples, and labels all other faces. The network that estimates face
attributes (`Probe`) is later trained on the labels, which evens out part of their noise.
"""

import json
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Final

import numpy as np
from sklearn.kernel_ridge import KernelRidge

from facechain.gan.base.errors import DatasetError
from facechain.media.faces.crop_geometry_and_attributes import Crops, Floats

SEED_FILE: Final = Path(__file__).with_name("fairface_seed_labels.json")
REGIONS: Final = {"smile": (slice(41, 57), slice(18, 46)), "glasses": (slice(26, 44), slice(16, 48))}
"""The rows and columns of an aligned face image in which a smile or glasses can be seen."""
CELL: Final = 2
DIRECTIONS: Final = 8
CHUNK: Final = 1024


def spread_labels(attribute: str, names: Sequence[str], crops: Crops) -> Floats:
    """Return, for each of N face images, the probability that it shows `attribute` ("smile" or "glasses").

    The estimate is learned from the example images listed in `SEED_FILE`, which keep their given labels.

    Raises:
        DatasetError: the file names `names` include no positive example, or no negative one.
    """
    listed = json.loads(SEED_FILE.read_bytes())[attribute]
    seeds = {str(number): float(answer == "yes") for answer, numbers in listed.items() for number in numbers}
    labels = np.array([seeds.get(PurePosixPath(name).stem, np.nan) for name in names], dtype=np.float32)
    known = np.isfinite(labels)
    if len(set(labels[known])) < 2:
        raise DatasetError(
            f"cannot label '{attribute}': the data set is missing the FairFace images that are used as examples",
            advice="include train/1.jpg to train/480.jpg",
        )
    moved = np.concatenate([np.roll(crops[known], rows, axis=1) for rows in (-1, 0, 1)])
    examples = gradient_histograms(np.concatenate([moved, moved[:, :, ::-1]])[:, *REGIONS[attribute]])
    regression = KernelRidge(alpha=0.2, kernel="rbf", gamma=0.3 / (examples.var(axis=0).sum() + 1e-6))
    regression.fit(examples, np.tile(labels[known], 6))
    parts = (crops[at : at + CHUNK, *REGIONS[attribute]] for at in range(0, len(crops), CHUNK))
    scores = np.concatenate([regression.predict(gradient_histograms(part)) for part in parts])
    guesses = np.clip(
        0.5 + 2.5 * (scores - 0.48), 0, 1
    )  # a regression's scores are less decided than it is right
    return np.where(known, labels, guesses).astype(np.float32)


def gradient_histograms(images: Crops) -> Floats:
    """Return a feature vector for each image: how strong its edges are in each small square and direction.

    The values are normalised, so that they do not depend on the exposure.
    """
    grey = images.mean(axis=3, dtype=np.float32)
    down, across = np.gradient(grey / (grey.mean(axis=(1, 2), keepdims=True) + 10), axis=(1, 2))
    strength, (count, height, width) = np.hypot(down, across) + 1e-6, grey.shape
    cells = []
    for angle in np.linspace(0, 2 * np.pi, DIRECTIONS, endpoint=False, dtype=np.float32):
        along = np.square(np.square(np.maximum(across * np.cos(angle) + down * np.sin(angle), 0) / strength))
        cells.append(
            (strength * along).reshape(count, height // CELL, CELL, width // CELL, CELL).sum(axis=(2, 4))
        )
    rows = np.stack(cells, axis=1).reshape(count, -1)
    return np.asarray(np.sqrt(rows / (8 * rows.mean(axis=1, keepdims=True) + 0.2)), dtype=np.float32)
