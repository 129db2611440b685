"""Images for the tests of the memory of real faces, and ways to ask that memory."""

import io
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import Known, KnownImages


def face(number, side=64):
    """Return a PNG file with as much detail at every scale as a photograph has."""
    coarse = np.random.default_rng(number).integers(30, 226, (20, 20, 3), np.uint8)
    Image.fromarray(coarse).resize((side, side), Image.Resampling.BICUBIC).save(data := io.BytesIO(), "PNG")
    return data.getvalue()


def saved_as(data, form="JPEG", scale=1.0):
    """Return an image without its metadata, as another program saves it."""
    image = Image.fromarray(np.asarray(Image.open(io.BytesIO(data)).convert("RGB")))
    size = (round(image.width * scale), round(image.height * scale))
    image.resize(size, Image.Resampling.LANCZOS).save(copy := io.BytesIO(), form, quality=95)
    return copy.getvalue()


def remember(*files, data_dir=None):
    KnownImages(data_dir).add(*(ImageHashes.of_file(data).real_rows() for data in files))


def known(file, data_dir=None):
    data = file if isinstance(file, bytes) else Path(file).read_bytes()
    return KnownImages(data_dir).look_up([ImageHashes.of_file(data)]).get(0, Known())


def unmounted(folder):
    """Make `folder` a link to a disk that is not mounted. Not even root can write there."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    folder.symlink_to(folder.with_name("missing") / folder.name)
    return folder
