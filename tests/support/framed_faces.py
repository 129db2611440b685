"""Faces of the generator celeba-32 in several framings. They stand in for photographs of real people."""

from functools import cache

import numpy as np
from PIL import Image

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator

SMALL_REFERENCE = {"holdout_share": 0.5, "false_match_rate": 1e-4}
"""The options with which `crops` are enough to set a release filter's threshold."""


@cache
def crops():
    """Return 224 aligned faces of 32 pixels. They are the first of the seed of 32 zero bytes."""
    renderer = Renderer(open_any_generator("celeba-32")[0], seed=bytes(32), device="cpu", micro_batch=32)
    return np.stack([pixels for _, pixels in renderer.render(range(224))])


def framed(face, size, left, top, side):
    """Put a face into a frame of `size`, whose margins repeat its edges."""
    margins = ((top, size[1] - top - side), (left, size[0] - left - side), (0, 0))
    scaled = Image.fromarray(face).resize((side, side), Image.Resampling.BICUBIC)
    return np.pad(np.asarray(scaled), margins, mode="edge")


def celeba_frame(face):
    return framed(face, (178, 218), 15, 35, 148)


def wide_frame(face):
    return framed(face, (50, 50), 9, 5, 32)


def surrounded(faces, background, kept=None):
    """Replace all but the `kept` pixels of aligned faces of 32 pixels. By default, an oval around the face is kept."""
    rows, columns = np.mgrid[:32, :32]
    kept = ((columns - 15.5) / 10) ** 2 + ((rows - 17) / 14) ** 2 < 1 if kept is None else kept
    return np.where(kept[:, :, None], faces, background).astype(np.uint8)


def write_faces(folder, faces):
    folder.mkdir()
    for number, face in enumerate(faces):
        Image.fromarray(face).save(folder / f"{number:03}.png", compress_level=0)
    return folder
