"""An output folder of `facechain anonymize` on which several people work, with two faces and a name tag."""

import json
import struct

import numpy as np
from PIL import ExifTags, Image

from facechain.media.anonymization.review.decisions import FORMAT
from facechain.media.formats.chunks import APP1, jpeg_segment, png_chunk
from facechain.media.formats.identification import JPEG, format_of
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


def exif_with_thumbnail(image):
    """Return EXIF data whose second directory has `image` as a JPEG."""
    thumbnail = file_of(image, "JPEG", quality=90)
    first = struct.pack("<HHHIII", 1, 274, 3, 1, 1, 26)
    second = struct.pack("<HHHIIHHIII", 2, 513, 4, 1, 56, 514, 4, 1, len(thumbnail), 0)
    return b"Exif\0\0II*\0\x08\0\0\0" + first + second + thumbnail


def add_exif(file, exif):
    """Give a JPEG or PNG file EXIF data, without changing its pixels."""
    data = file.read_bytes()
    at, block = (
        (2, jpeg_segment(APP1, exif)) if format_of(data) is JPEG else (33, png_chunk(b"eXIf", exif[6:]))
    )
    file.write_bytes(data[:at] + block + data[at:])


def add_caption(file, *, has_position=False):
    exif = Image.Exif()
    exif[ExifTags.Base.ImageDescription] = "Sports day"
    if has_position:
        exif[ExifTags.IFD.GPSInfo] = {ExifTags.GPS.GPSLatitude: (52.0, 31.0, 0.0)}
    add_exif(file, exif.tobytes())
