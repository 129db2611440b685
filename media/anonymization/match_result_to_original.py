"""Decides whether an anonymised image was made from a given photograph, so that `facechain anonymize` can resume.

The output folder may be published, so it stores no hash of the originals. The two images are compared
instead. Outside the removed faces they must have the same pixels, apart from compression noise. Two
photographs that differ only inside those faces cannot be told apart.
"""

import hashlib
from dataclasses import replace
from itertools import product
from typing import Final

import cv2
import numpy as np
from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.conversion.output_options import converted
from facechain.media.faces.alignment import Array, Box, clipped, within
from facechain.media.formats.identification import GIF
from facechain.media.pixels.full_depth_frame import flatten
from facechain.media.pixels.limits import ImageRejected

from .anonymization_json import ResultEntry
from .face_covers import OVAL_SIZE, Cover, CoverArea
from .strip_metadata import QUALITY, BareImage, read_bare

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
DETAIL_SIDE: Final = 32
SAME_DETAIL: Final = 0.75
"""A hidden area shows its original again if their details, in a copy of `DETAIL_SIDE` pixels, correlate this well."""
SHADING_SIDE: Final = 6
SAME_SHADING: Final = 2
"""It also does if copies of `SHADING_SIDE` pixels differ by a constant, give or take this many levels."""
PART_SIDE_MIN: Final = 12
"""Halves and quarters of a hidden area are compared too, if they have this many pixels a side."""
SAME_PART: Final = 0.9
"""How well the details of such a part must agree, from 0 to 1. A small part is more easily alike by chance."""
PART_DETAIL_MIN: Final = 1.5
"""A part whose details vary by fewer levels is plain, and would look the same under a cover."""


def hash_pixels(result: bytes) -> bytes | None:
    """Return the SHA-256 of an image's size and visible pixels, or None if it cannot be decoded."""
    try:
        image = read_bare(result)
    except ImageRejected:
        return None
    digest = hashlib.sha256(b"%d %d " % image.size)
    for plane in (image.rgb, image.alpha):
        digest.update(b"" if plane is None else np.ascontiguousarray(plane).data)
    return digest.digest()


def has_recorded_pixels(result: bytes, entry: ResultEntry) -> bool:
    """Return whether a file is known to be the result that `entry` describes, at most with other metadata."""
    if sha256(result) == entry.file_hash:
        return True
    return entry.pixel_hash is not None and hash_pixels(result) == entry.pixel_hash


def read_original(photograph: bytes, result: BareImage, entry: ResultEntry) -> BareImage:
    """Decode a photograph at its full size, in the colours that its result has."""

    def distance(original: BareImage) -> float:
        rgb = converted(original, result.size, result.format, None).rgb
        return cv2.norm(rgb, result.rgb, cv2.NORM_L2, _untouched(entry, rgb.shape[:2], 1).view(np.uint8))

    originals = _decodings(photograph)
    return min(originals, key=distance) if originals[1:] else originals[0]


def is_result_of(result: bytes, entry: ResultEntry, photograph: bytes) -> bool:
    """Return whether the file `result`, which `entry` describes, is the anonymised version of `photograph`."""
    originals = _decodings(photograph)
    try:
        written = read_bare(result)
    except ImageRejected:
        return False
    if written.size != (entry.width, entry.height) or not _fits(originals[0].size, entry):
        return False
    block, tolerance = 1, LOSSLESS_TOLERANCE
    if written.is_lossy or written.format is GIF:
        block, tolerance = LOSSY_BLOCK, LOSSY_TOLERANCE + max(QUALITY - (entry.quality or QUALITY), 0) // 2
    shown = _brightness(written, block)
    fitted = (converted(original, written.size, written.format, entry.quality) for original in originals)
    differs = np.all([np.abs(_brightness(item, block) - shown) > tolerance for item in fitted], axis=0)
    differs = differs[_untouched(entry, shown.shape, block)]
    is_exact = has_recorded_pixels(result, entry) if entry.is_unedited else sha256(result) == entry.file_hash
    return bool(differs.sum() <= (0 if is_exact else EDITED_SHARE_MAX * differs.size))


def shows_hidden(result: bytes, entry: ResultEntry, photograph: bytes) -> bool:
    """Return whether an edited result, for which `is_result_of` holds, shows again what `entry` hides, or part of it.

    Patterns are compared and not colours, so that a face is also recognised after an export with other tones.
    """
    written = read_bare(result)
    original = converted(read_original(photograph, written, entry), written.size, written.format, None)
    return any(
        shows_original(original, written, box, is_rectangle=box in entry.boxes) for box in entry.hidden
    )


def shows_original(original: BareImage, written: BareImage, box: Box, *, is_rectangle: bool) -> bool:
    """Return whether `written` has in `box` all or part of what `original`, of the same size, has there."""
    return _has_same_part(original, written, box) or (
        _is_same_area(original, written, box)
        and not _is_cover(original, written, box, is_rectangle=is_rectangle)
    )


def _decodings(photograph: bytes) -> list[BareImage]:
    """Decode a photograph in each way that its result may have. Some stored results have unconverted HDR or wide gamuts."""
    image = read_bare(photograph)
    return [image, read_bare(photograph, applies_colour_codes=False)] if image.has_colour_codes else [image]


def _untouched(entry: ResultEntry, shape: tuple[int, ...], block: int) -> Array:
    """Return a mask of the squares of `block` pixels a side that no new face or cover reaches."""
    mask = np.ones(shape, np.bool_)
    for left, top, right, bottom in entry.hidden:
        margin = round(FACE_MARGIN * max(right - left, bottom - top)) + 1
        rows = slice(max(top - margin, 0) // block, (bottom + margin) // block + 1)
        mask[rows, max(left - margin, 0) // block : (right + margin) // block + 1] = False
    return mask


def _is_same_area(original: BareImage, written: BareImage, box: Box) -> bool:
    """Return whether the middle of `box` has the same fine pattern in both images, or the same coarse shading.

    Strong compression destroys the fine pattern of a face with little contrast, but not its shading.
    """
    first, second = (_details(image, box, DETAIL_SIDE) for image in (original, written))
    if (first * second).sum() > SAME_DETAIL * np.linalg.norm(first) * np.linalg.norm(second):
        return True
    return bool((_grey(original, box, SHADING_SIDE) - _grey(written, box, SHADING_SIDE)).std() < SAME_SHADING)


def _is_cover(original: BareImage, written: BareImage, box: Box, *, is_rectangle: bool) -> bool:
    """Return whether `box` is nearer to some cover than to the original. Over a plain area, the two look alike."""
    left, top, right, bottom = box
    margin = max(right - left, bottom - top) // 4 + 4
    around = clipped((left - margin, top - margin, right + margin, bottom + margin), original.rgb)
    left, top, right, bottom = inner = (
        left - around[0],
        top - around[1],
        right - around[0],
        bottom - around[1],
    )
    inset = 0 if is_rectangle else (1 - 1 / OVAL_SIZE) / 2
    across, down = round(inset * (right - left)), round(inset * (bottom - top))
    target = left + across, top + down, right - across, bottom - down
    shown = _grey(written, box, DETAIL_SIDE)
    distance = (shown - _grey(original, box, DETAIL_SIDE)).std()
    for cover in Cover:
        part = within(original.rgb, around).copy()
        kept = np.full(part.shape[:2], 255, np.uint8)
        area = CoverArea.of(part, target, cover, is_oval=not is_rectangle)
        area.erase(part, kept)
        area.draw(part, kept)
        if (shown - _grey(replace(original, rgb=part), inner, DETAIL_SIDE)).std() < distance:
            return True
    return False


def _has_same_part(original: BareImage, written: BareImage, box: Box) -> bool:
    """Return whether a half or a quarter of the middle of `box` has the same fine pattern in both images.

    The pattern must also be about as strong, because a blur keeps a faint copy of a sharp edge.
    """
    first, second = (_details(image, box, 2 * DETAIL_SIDE) for image in (original, written))
    for part in product(*map(_spans, first.shape)):
        one, two = first[part], second[part]
        is_same = 2 * (one * two).sum() > SAME_PART * (one * one + two * two).sum()
        if is_same and min(one.shape) >= PART_SIDE_MIN and one.std() >= PART_DETAIL_MIN:
            return True
    return False


def _spans(length: int) -> list[slice]:
    """Return the whole of a side, and its first, middle and last half."""
    half = length // 2
    return [slice(length), *(slice(start, start + half) for start in (0, half // 2, length - half))]


def _details(image: BareImage, box: Box, side_max: int) -> Array:
    """Return the fine pattern of the middle of `box`, without its shading."""
    grey = _grey(image, box, side_max)
    return np.asarray(grey - cv2.GaussianBlur(grey, (0, 0), 1.5))


def _grey(image: BareImage, box: Box, side_max: int) -> Array:
    """Return a small grey copy of the middle of `box`."""
    left, top, right, bottom = box
    across, down = (right - left) // 6, (bottom - top) // 6
    part = within(image.rgb, clipped((left + across, top + down, right - across, bottom - down), image.rgb))
    size = [min(side, side_max) for side in part.shape[1::-1]]
    grey = cv2.cvtColor(part, cv2.COLOR_RGB2GRAY).astype(np.float32)
    return cv2.resize(grey, size, interpolation=cv2.INTER_AREA)


def _fits(size: tuple[int, int], entry: ResultEntry) -> bool:
    """Return whether a photograph of `size` can give a result of the size in `entry`."""
    if not entry.is_reduced:
        return size == (entry.width, entry.height)
    factor = max(entry.width, entry.height) / max(size)
    return (
        factor < 1 and abs(size[0] * factor - entry.width) <= 1 and abs(size[1] * factor - entry.height) <= 1
    )


def _brightness(image: BareImage, block: int) -> Array:
    """Return the mean brightness of each square of `block` x `block` pixels.

    A transparent image is first laid over white, because encoders may change the colours of invisible pixels.
    """
    rgb = image.rgb if image.alpha is None else flatten(np.dstack((image.rgb, image.alpha)))
    return np.asarray(Image.fromarray(rgb).convert("L").reduce(block), np.int16)
