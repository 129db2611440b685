"""Decodes and hashes small PNG files in bulk, because one by one most of the time goes into starting the decoder."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ..files.formats import PNG
from .image import Pixels
from .perceptual import perceptual_hashes
from .plain_png import decode_alike


def read_together(files: Sequence[bytes]) -> Iterator[tuple[int, Pixels, bytes]]:
    """Yield (index, pixels, perceptual hash) for each file that `plain_png` can decode, and skip the others."""
    for positions, images in decode_alike(files):
        height, width = images.shape[1:3]
        for position, samples, perceptual in zip(positions, images, perceptual_hashes(images), strict=True):
            pixels = Pixels(width=width, height=height, rgb=samples.tobytes(), media_type=PNG.media_type)
            yield position, pixels, perceptual
