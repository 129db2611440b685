"""A smooth picture, a bit like a face that a generator made, of any size."""

import io
from functools import lru_cache

import numpy as np
from PIL import Image

from facechain.media.pixels.pixel_hashing import Pixels, decode_image


@lru_cache(maxsize=16)
def make_portrait(width, height=None, *, seed=1):
    """Return soft colours with some fine detail."""
    size = (width, height or width)
    random = np.random.default_rng(seed)
    soft = Image.fromarray(random.integers(40, 216, (9, 9, 3), np.uint8)).resize(
        size, Image.Resampling.BICUBIC
    )
    grain = random.normal(0, 3, (size[1], size[0], 1))
    samples = (np.asarray(soft) + grain).clip(0, 255).astype(np.uint8)
    return pixels_of(Image.fromarray(samples))


def portrait_file(seed, side=300, form="PNG", **options):
    """Return such an image as a file."""
    file = io.BytesIO()
    picture_of(make_portrait(side, seed=seed)).save(file, form, **options)
    return file.getvalue()


def pixels_of(picture):
    """Return the pixels of a picture of Pillow's."""
    return Pixels(width=picture.width, height=picture.height, rgb=picture.tobytes(), media_type="image/png")


def picture_of(pixels):
    """Return a picture of Pillow's."""
    return Image.frombytes("RGB", (pixels.width, pixels.height), pixels.rgb)


def saved_as_jpeg(picture, quality):
    """Return the pixels of a JPEG copy."""
    file = io.BytesIO()
    picture.save(file, "JPEG", quality=quality)
    return decode_image(file.getvalue())
