"""Decides whether an anonymised image was made from a given photograph, so that `facechain anonymize` can resume.

The output folder may be published, so it stores no hash of the originals. The two images are compared
instead. Outside the removed faces they must have the same pixels, apart from compression noise. Two
photographs that differ only inside those faces cannot be told apart.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from PIL import Image

from ...consensus.base.hashing import sha256
from ..formats.identification import GIF
from ..pixels.full_depth_frame import flatten
from ..pixels.limits import ImageRejected
from .alignment import Array
from .anonymization_json import ResultEntry
from .strip_metadata import BareImage, read_bare

FACE_MARGIN: Final = 0.15
"""Margin around a replaced face that is ignored when an anonymised image is compared with its original.

It is a fraction of the longer side of the face's bounding box. It is needed because a new face fades into its
surroundings.
"""
LOSSY_BLOCK: Final = 8
"""Lossy images are compared by the mean brightness of blocks of this many pixels a side."""
LOSSY_TOLERANCE: Final = 10
LOSSLESS_TOLERANCE: Final = 1
"""Brightness levels by which a losslessly saved anonymised image may differ from its original, outside the faces.

Saving an image as greyscale causes such rounding errors.
"""
EDITED_SHARE_MAX: Final = 0.25
"""The fraction of a hand-edited anonymised image that may differ from its original, outside the replaced faces.

A person may have edited the file to cover a missed face, for example.
"""


def is_result_of(result: bytes, entry: ResultEntry, photograph: bytes) -> bool:
    """Return whether the file `result`, which `entry` describes, is the anonymised version of `photograph`."""
    original = read_bare(photograph)
    try:
        written = read_bare(result)
    except ImageRejected:
        return False
    if original.rgb.shape != written.rgb.shape or original.format is not written.format:
        return False
    is_lossy = original.is_lossy or original.format is GIF
    block, tolerance = (LOSSY_BLOCK, LOSSY_TOLERANCE) if is_lossy else (1, LOSSLESS_TOLERANCE)
    first, second = _brightness(original, block), _brightness(written, block)
    is_compared = np.ones(first.shape, np.bool_)
    for left, top, right, bottom in (*entry.replaced, *entry.filled, *entry.boxes):
        margin = round(FACE_MARGIN * max(right - left, bottom - top)) + 1
        rows = slice(max(top - margin, 0) // block, (bottom + margin) // block + 1)
        is_compared[rows, max(left - margin, 0) // block : (right + margin) // block + 1] = False
    differs = (np.abs(first - second) > tolerance)[is_compared]
    return bool(
        differs.sum() <= (0 if sha256(result) == entry.file_hash else EDITED_SHARE_MAX * differs.size)
    )


def _brightness(image: BareImage, block: int) -> Array:
    """Return the mean brightness of each square of `block` x `block` pixels.

    A transparent image is first laid over white, because encoders may change the colours of invisible pixels.
    """
    rgb = image.rgb if image.alpha is None else flatten(np.dstack((image.rgb, image.alpha)))
    return np.asarray(Image.fromarray(rgb).convert("L").reduce(block), np.int16)
