"""Writes sheets of results at 100%, for each size class of faces, so that a person can judge them.

A face's size is the width of the area that was replaced or covered. Faces come from `--photos` in the order of the files.
Portraits, shrunk to fit, fill up the two classes of large faces.
"""

from bisect import bisect

import cv2
import numpy as np

from .figures import show
from .photographs import anonymizers, decode, list_photographs, shrunk_file
from .portraits import PORTRAIT_SIDE, PROBES

LIMITS = (50, 100, 200)
CLASSES = ("under-50", "50-to-100", "100-to-200", "over-200")
PORTRAIT_SIDES = {"100-to-200": 400, "over-200": PORTRAIT_SIDE}
RESULTS = 50
RESULTS_OF_A_PHOTOGRAPH = 5
"""Most faces of one class from one photograph, so that a single crowd does not fill a sheet."""
PAGE_SIDE = 1080
"""A larger sheet is split into pages, so that a viewer need not shrink it."""
GAP = 4


def add_results(tiles, result):
    """Add the faces of an anonymised image, with some of their surroundings, to the classes that have room."""
    image, room = decode(result.data), dict.fromkeys(CLASSES, RESULTS_OF_A_PHOTOGRAPH)
    for left, top, right, bottom in (face.box for face in result.faces):
        name, margin = CLASSES[bisect(LIMITS, right - left)], max((right - left) // 4, 16)
        if room[name] and len(tiles[name]) < RESULTS:
            room[name] -= 1
            tiles[name].append(
                image[max(top - margin, 0) : bottom + margin, max(left - margin, 0) : right + margin]
            )


def collect(options, anonymize):
    tiles = {name: [] for name in CLASSES}
    for path in list_photographs(options.photos) if options.photos else ():
        if any(len(group) < RESULTS for group in tiles.values()):
            add_results(tiles, anonymize(path.read_bytes()))
    portraits = list_photographs(options.portraits / PROBES) if options.portraits else []
    for offset, (name, side) in enumerate(PORTRAIT_SIDES.items()):
        for path in portraits[offset :: len(PORTRAIT_SIDES)]:
            if len(tiles[name]) < RESULTS:
                add_results(tiles, anonymize(shrunk_file(path, side)))
    return tiles


def pages(tiles):
    """Yield images that hold the tiles in rows, the tallest first. A tile larger than a page stands alone."""
    yield from (tile for tile in tiles if max(tile.shape) > PAGE_SIDE)
    tiles = [tile for tile in tiles if max(tile.shape) <= PAGE_SIDE]
    page, left, top, bottom = np.full((PAGE_SIDE, PAGE_SIDE, 3), 255, np.uint8), 0, 0, 0
    for tile in sorted(tiles, key=len, reverse=True):
        height, width = tile.shape[:2]
        if left + width > PAGE_SIDE:
            left, top = 0, bottom + GAP
        if top + height > PAGE_SIDE:
            yield page[:bottom]
            page, left, top, bottom = np.full_like(page, 255), 0, 0, 0
        page[top : top + height, left : left + width] = tile
        left, bottom = left + width + GAP, max(bottom, top + height)
    if tiles:
        yield page[:bottom]


def measure(options, painter):
    options.sheets.mkdir(parents=True, exist_ok=True)
    counts = {}
    for method, anonymize in anonymizers(options, painter).items():
        tiles = collect(options, anonymize)
        counts[method] = {name: len(group) for name, group in tiles.items()}
        for name, group in tiles.items():
            for number, page in enumerate(pages(group), 1):
                png = cv2.imencode(".png", cv2.cvtColor(page, cv2.COLOR_RGB2BGR))[1]
                (options.sheets / f"{method}-{name}-{number}.png").write_bytes(png.tobytes())
    show("sheets", counts)
    return {"sheets": counts}
