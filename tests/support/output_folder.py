"""An output folder of `facechain anonymize` on which several people work, with two faces and a name tag."""

import json

import numpy as np

from facechain.media.anonymization.review.decisions import FORMAT
from support.photographs import SKIN, file_of, opened, scene

FACES = ([20, 20, 50, 60], [90, 20, 120, 60])
TAG = [40, 80, 100, 96]
COVER_TAG = {"boxes": [{"box": TAG, "action": "fill"}]}


def photograph(seed=0):
    """Return an image whose faces and tag have a pattern that no new face or cover repeats."""
    image, rng = scene(140, 100, (20, 20, 40), (90, 20, 40)), np.random.default_rng(seed)
    is_skin = (image == SKIN).all(axis=2)
    image[is_skin] ^= rng.integers(0, 64, (is_skin.sum(), 1), np.uint8) * np.uint8([1, 0, 1])
    image[TAG[1] : TAG[3], TAG[0] : TAG[2]] = rng.integers(0, 256, (16, 60, 1), np.uint8)
    return image


def shows(file, box, original):
    left, top, right, bottom = box
    return np.array_equal(
        *(image[top:bottom, left:right] for image in (np.asarray(opened(file.read_bytes())), original))
    )


def write_photograph(file, image):
    file.parent.mkdir(exist_ok=True)
    file.write_bytes(file_of(image))


def write_decisions(file, name, entry):
    file.write_text(json.dumps({"format": FORMAT, "photographs": {name: entry}}))
    return file
