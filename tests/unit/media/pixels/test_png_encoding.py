"""A regenerated portrait's file is the registered one, whichever encoding its producer used."""

import io

import numpy as np
import pytest
from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.pixel_hashing import decode_image
from facechain.media.pixels.png_encoding import PngEncoding, encode_as_registered, encode_png

PIXELS = np.tile(np.random.default_rng(0).integers(0, 256, (8, 8, 3), np.uint8), (4, 4, 1))


def test_standard_encoding_is_that_of_stored_batches():
    stored = io.BytesIO()
    Image.fromarray(PIXELS).save(stored, format="PNG", compress_level=6)
    assert encode_png(PIXELS, PngEncoding.STANDARD) == stored.getvalue()
    assert encode_png(PIXELS, PngEncoding.RUN_LENGTH) != stored.getvalue()


@pytest.mark.parametrize("encoding", PngEncoding)
def test_file_is_found_by_its_hash(encoding):
    registered = encode_png(PIXELS, encoding)
    assert encode_as_registered(PIXELS, sha256(registered)) == registered


def test_unknown_hash_gives_the_same_pixels():
    assert decode_image(encode_as_registered(PIXELS, bytes(32))).rgb == PIXELS.tobytes()
