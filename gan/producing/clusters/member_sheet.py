"""Draw the sheet that shows each cluster's representative face, beside a few of its typical members."""

import math
from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.consensus.base.display import counted
from facechain.gan.base.plots import DPI, WIDTH_INCHES, largest_clusters
from facechain.gan.models.generators.contact_sheets import BACKGROUND, INK
from facechain.gan.real_faces.datasets import Pixels

from .clustering import Clustering

PREVIEW_SIDE = 256
"""Images that are kept to recognise the framing or to be shown are shrunk to at most this many pixels a side."""
TYPICAL_MEMBERS: Final = 4
SHEET_PIXELS: Final = round(WIDTH_INCHES * DPI)
"""The width of the sheet. At this width, the faces of 128 clusters fit into a report even if they are pure noise."""
MARGIN: Final = 16
GAP: Final = 2
TITLE_PIXELS: Final = 34


def typical_members(clustering: Clustering) -> dict[int, list[int]]:
    """Return the numbers of the images that stand for each cluster that is shown, with its representative first.

    The others are evenly spread over the half of the cluster that is nearer to its centroid. The very nearest would
    make a cluster look more uniform than it is.
    """
    ranked, members = clustering.ranked_members(), {}
    for cluster in largest_clusters(clustering.sizes):
        size = len(ranked[cluster])
        count = min(size, 1 + TYPICAL_MEMBERS)
        ranks = np.linspace(0, max(count - 1, size // 2), count).round().astype(np.int64)
        members[cluster] = ranked[cluster][ranks].tolist()
    return members


def member_sheet(
    faces: Mapping[int, Sequence[Pixels]], sizes: NDArray[np.int64], *, most_columns: int
) -> Image.Image:
    """Draw the `faces` of each cluster: the first one large, and the others in a square beside it."""
    columns = min(most_columns, max(3, math.ceil(math.sqrt(len(faces) / 2))))
    width = (SHEET_PIXELS - MARGIN) // columns
    small = (width - MARGIN - 3 * GAP) // 4 - GAP
    large, text_pixels = 2 * small + GAP, max(20, width // 18)
    height, top = large + text_pixels + MARGIN + 4, TITLE_PIXELS + 2 * MARGIN
    sheet = Image.new("RGB", (SHEET_PIXELS, top + -(-len(faces) // columns) * height), BACKGROUND)
    captions = {n: f"cluster {n}: {counted(sizes[n], 'face')}" for n in faces}
    longest = ImageFont.load_default(size=text_pixels).getlength(max(captions.values(), key=len))
    draw, font = ImageDraw.Draw(sheet), ImageFont.load_default(size=text_pixels * min(1, 2 * large / longest))
    clusters = np.count_nonzero(sizes)
    which = "Each cluster" if len(faces) == clusters else f"The {len(faces)} largest of {clusters:,} clusters"
    title = f"{which}: the representative face (large), and typical members (small)"
    draw.text((MARGIN, MARGIN), title, fill=INK, font=ImageFont.load_default(size=TITLE_PIXELS))
    for place, (cluster, (first, *others)) in enumerate(faces.items()):
        left, upper = MARGIN + place % columns * width, top + place // columns * height
        sheet.paste(_fitted(first, large), (left, upper))
        for number, face in enumerate(others):
            row, column = divmod(number, 2)
            sheet.paste(
                _fitted(face, small), (left + (2 + column) * (small + GAP), upper + row * (small + GAP))
            )
        draw.text((left, upper + large + 2), captions[cluster], fill=INK, font=font)
    return sheet


def _fitted(face: Pixels, side: int) -> Image.Image:
    return ImageOps.contain(Image.fromarray(face), (side, side), Image.Resampling.BILINEAR)
