"""Draw generated faces next to the real faces that are closest to them. Only the operator may see such a sheet.

`file_origin` recognises a sheet by its size and its red warning, so that it is not published.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np
from PIL import Image, ImageDraw, ImageFont

from facechain.gan.models.generators.contact_sheets import (
    BACKGROUND,
    CAPTION_HEIGHT,
    FACE_SIDE,
    FONT_SIZE,
    INK,
    MARGIN,
)
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.files.file_origin import WARNING_RED
from facechain.media.pixels.png_encoding import encode_png
from facechain.system.files.atomic_write import write_file

FOLDER: Final = "operator-only"
PAIRS: Final = 24
PAIR_COLUMNS: Final = 4
WARNING: Final = "FOR THE OPERATOR ONLY: every right-hand face is a real person of the training set. Do not publish or pass on."


def write_pair_sheet(path: Path, pairs: Sequence[tuple[Pixels, Pixels, str]], caption: str) -> Path:
    """Write a PNG file that only its owner can read, and return its path. A pair is two square images and a label."""
    rows = -(-len(pairs) // PAIR_COLUMNS)
    cell = (2 * FACE_SIDE + 2 * MARGIN, FACE_SIDE + CAPTION_HEIGHT)
    top = 2 * CAPTION_HEIGHT
    sheet = Image.new("RGB", (PAIR_COLUMNS * cell[0] + MARGIN, top + rows * cell[1] + MARGIN), BACKGROUND)
    draw = ImageDraw.Draw(sheet)
    font = ImageFont.load_default(size=FONT_SIZE)
    draw.text((MARGIN, MARGIN), WARNING, fill=WARNING_RED, font=font)
    draw.text((MARGIN, CAPTION_HEIGHT), caption, fill=INK, font=font)
    for number, (generated, real, label) in enumerate(pairs):
        row, column = divmod(number, PAIR_COLUMNS)
        left, upper = MARGIN + column * cell[0], top + row * cell[1]
        for shift, face in ((0, generated), (FACE_SIDE, real)):
            enlarged = Image.fromarray(face).resize((FACE_SIDE, FACE_SIDE), Image.Resampling.NEAREST)
            sheet.paste(enlarged, (left + shift, upper))
        draw.multiline_text((left, upper + FACE_SIDE + 1), label, fill=INK, font=font, spacing=0)
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_file(path, encode_png(np.asarray(sheet, dtype=np.uint8)), mode=0o600)
    return path
