"""Decodes and hashes small PNG files in bulk.

If they are decoded one at a time, most of the time goes into starting the decoder.
"""

from collections.abc import Iterator, Sequence

from facechain.media.formats.identification import PNG

from .perceptual_hashing import perceptual_hashes
from .pixel_hashing import Pixels
from .png_batch_decoder import decode_png_batch


def hash_png_batch(files: Sequence[bytes]) -> Iterator[tuple[int, Pixels, bytes]]:
    """Decode and hash PNG files in bulk, yielding (position in `files`, pixels, perceptual hash).

    Files that the bulk decoder does not support are skipped.
    """
    for positions, images in decode_png_batch(files):
        for position, samples, perceptual in zip(positions, images, perceptual_hashes(images), strict=True):
            yield position, Pixels.from_array(samples, PNG.media_type), perceptual
