"""Decodes and hashes groups of image files, with a fast path for small PNGs and JPEGs without metadata."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from facechain.media.formats.identification import JPEG

from .frames import is_large
from .perceptual_hashing import perceptual_hashes
from .pixel_hashing import ImageRejected, Pixels, decode_image, pixel_hash
from .plain_jpeg import decode_plain_jpeg
from .png_batch_decoder import decode_png_batch
from .png_batch_hashing import hash_png_batch

JPEGS_AT_ONCE = 16
"""The number of images whose perceptual hashes are computed together. This many fit in the CPU cache."""


def hash_plain_images(files: Sequence[bytes]) -> Iterator[tuple[int, Pixels, bytes]]:
    """Yield the position, the pixels and the perceptual hash of each small file without metadata, in any order."""
    import numpy as np

    yield from hash_png_batch(files)
    for start in range(0, len(files), JPEGS_AT_ONCE):
        by_size: dict[tuple[int, int], dict[int, Pixels]] = {}
        for position, pixels in _plain_jpegs(files[start : start + JPEGS_AT_ONCE]):
            by_size.setdefault((pixels.height, pixels.width), {})[start + position] = pixels
        for size, images in by_size.items():
            samples = np.frombuffer(b"".join(image.rgb for image in images.values()), np.uint8)
            phashes = perceptual_hashes(samples.reshape(-1, *size, 3))
            yield from zip(images, images.values(), phashes, strict=True)


def pixel_hashes(files: Sequence[bytes]) -> dict[int, bytes]:
    """Return the pixel hashes of files by their positions. Large images and invalid files are left out."""
    found = {position: pixel_hash(pixels) for position, pixels in _plain_jpegs(files)}
    if len(found) == len(files):  # NumPy need not be loaded
        return found
    for positions, images in decode_png_batch(files):
        found.update(zip(positions, map(pixel_hash, map(Pixels.from_array, images)), strict=True))
    for position, data in enumerate(files):
        if position not in found and not is_large(data):
            with suppress(ImageRejected):
                found[position] = pixel_hash(decode_image(data))
    return found


def _plain_jpegs(files: Sequence[bytes]) -> Iterator[tuple[int, Pixels]]:
    for position, image in enumerate(map(decode_plain_jpeg, files)):
        if image is not None:
            yield position, Pixels.from_pillow(image, JPEG.media_type)
