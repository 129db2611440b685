"""Creates thumbnails of images that are registered but kept private, and compares other images with them.

The ledger has only the hashes of such an image. A thumbnail (called a "reference") lets the author's own node
confirm a suspected copy without storing the full image.
"""

from dataclasses import replace
from io import BytesIO
from typing import Final

from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, decode_image

from .comparison import Comparison, ComparisonOutcome, compare

REFERENCE_SIDE_PIXELS: Final = 256
REFERENCE_BYTES_MAX: Final = 2**17
"""Maximum size in bytes of the JPEG thumbnail kept for a private image. Even pure noise compresses to half of this."""
_QUALITY: Final = 85


def make_reference(pixels: Pixels) -> bytes:
    """Return a JPEG thumbnail without metadata, of at most `REFERENCE_SIDE_PIXELS` a side."""
    from PIL import Image

    image = pixels.to_pillow()
    image.thumbnail((REFERENCE_SIDE_PIXELS, REFERENCE_SIDE_PIXELS), Image.Resampling.BICUBIC)
    file = BytesIO()
    image.save(file, "JPEG", quality=_QUALITY, subsampling=0)
    return file.getvalue()


def compare_with_reference(image: Pixels, reference: bytes) -> Comparison | None:
    """Compare an image with the thumbnail of a registered image that its author keeps private.

    Return None if the thumbnail is damaged. The result omits where and how much the images differ. Otherwise
    an attacker who has part of the private image could reconstruct the rest by trial and error. It does say
    which part of `image` is the copy, as one rectangle.
    """
    try:
        found = compare(image, decode_image(reference))
    except ImageRejected:
        return None
    return replace(found, regions=(), changed_share=0.0 if found.outcome is ComparisonOutcome.SAME else 1.0)
