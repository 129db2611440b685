"""Images of noise, whose files have a known size: three bytes for each pixel."""

import random
from pathlib import Path

from PIL import Image


def noise(count, side, folder=Path("noise")):
    folder.mkdir()
    for number in range(count):
        pixels = random.Random(number).randbytes(3 * side * side)
        Image.frombytes("RGB", (side, side), pixels).save(folder / f"{number}.png", compress_level=0)
    return folder


def contents(folder):
    """Return the contents of all files below a folder."""
    return {path.read_bytes() for path in folder.rglob("*") if path.is_file()}
