"""Finds the outlines of the images on a page, such as round avatars, photographs and the tiles of a sheet.

A page has areas of one colour. Each shape that stands out from such a colour is fitted with a circle or a
rectangle. The fit must be exact to about 1% of the side, or the perceptual hash of the content is useless.
Coordinates are in pixels from the page's top left corner, so the centre of the first pixel is at 0.5.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import islice, product
from typing import Final

import cv2
import numpy as np

from facechain.media.pixels.find_inner_image import TOLERANCE

from .changed_regions import plain_pixels
from .common_grid import Array, resized

SIDE_MIN: Final = 32
"""The shortest side, in pixels, at which an image has enough detail to be confirmed as a copy."""

OUTLINES_MAX: Final = 24
"""Most images that are taken from one page, the largest first. This bounds the work for an upload."""

BACKGROUNDS_MAX: Final = 3
BACKGROUND_SHARE_MIN: Final = 0.03
"""A colour is tried as a background if this fraction of the page has exactly that colour."""

BACKGROUND_TOLERANCES: Final = (TOLERANCE, 2)
"""How far a background's pixels may differ from its colour: enough for JPEG, and little for dark hair on a dark page."""

PLAIN_SHARE_MIN: Final = 0.95
"""Corners are plain if this fraction of their pixels has one shade. The rest allows for JPEG's ringing."""

SPOT_SIDE_MIN: Final = 7
"""A spot in a plain corner is content, and not ringing, if it is this many pixels wide and high."""

PANEL_SHARE_MIN: Final = 0.7

ROUNDINGS: Final = (0.5, 0.45, 0.4, 0.35, 0.3, 0.25, 0.2, 0.15, 0.1, 0.06)
"""The radii of corners that are tried, as fractions of the shorter side."""

RAYS: Final = 64
ANGLES: Final = np.arange(RAYS) * 2 * np.pi / RAYS
RING_SHARE_MAX: Final = 0.2
ON_CIRCLE_SHARE_MIN: Final = 0.6
SNAP_PIXELS: Final = 8
"""How far JPEG's noise may reach beyond the edge of an image: one block."""

CIRCLE_SEARCH_SIDES: Final = (240, 440)
"""The minimum and maximum of a shape's longer side in the search for circles.

A smaller shape is skipped, and a larger one is scaled down.
"""

SEAM_RATIO_MIN: Final = 2.0
"""How much more the brightness changes across the seam between two tiles than near it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outline:
    """A rectangle with a corner radius. A circle is a square whose radius is half its side."""

    left: float
    top: float
    width: float
    height: float
    radius: float = 0.0

    def distances(self, x: Array, y: Array) -> Array:
        """Return each grid point's signed distance from the outline, which is negative inside.

        The grid has the columns `x` and the rows `y`.
        """
        across = np.abs(x - self.left - self.width / 2)[None] - self.width / 2 + self.radius
        down = np.abs(y - self.top - self.height / 2)[:, None] - self.height / 2 + self.radius
        beyond = np.sqrt(np.maximum(across, 0) ** 2 + np.maximum(down, 0) ** 2)
        found: Array = beyond + np.minimum(np.maximum(across, down), 0) - self.radius
        return found

    def coincides_with(self, other: Outline) -> bool:
        apart = (
            self.left - other.left,
            self.top - other.top,
            self.width - other.width,
            self.height - other.height,
        )
        return max(map(abs, apart)) <= max(0.75, self.width / 100)


def find_outlines(rgb: Array, luma: Array) -> list[Outline]:
    """Return the outlines of the images on a page, the largest first. The page itself counts if it is rounded."""
    page = _rounded(luma, Outline(left=0, top=0, width=luma.shape[1], height=luma.shape[0]))
    found = [page]
    for outline in sorted(
        (*_tiles(luma, page), *_fitted_shapes(rgb, luma)), key=lambda item: -min(item.width, item.height)
    ):
        is_large = min(outline.width, outline.height) >= SIDE_MIN - 1
        if is_large and len(found) < OUTLINES_MAX and not any(map(outline.coincides_with, found)):
            found.append(outline)
    return found if page.radius else found[1:]


def has_plain_corners(luma: Array, outline: Outline) -> bool:
    """Return whether the corners that an outline's rounding cuts off all have one shade."""
    x, y = (
        np.arange(max(0, round(start)), min(limit, round(start + length)), max(1, int(length) // 96))
        for start, length, limit in (
            (outline.left, outline.width, luma.shape[1]),
            (outline.top, outline.height, luma.shape[0]),
        )
    )
    shades = luma[np.ix_(y, x)][outline.distances(x + 0.5, y + 0.5) > max(1, outline.width / 128)]
    return bool(
        shades.size and (np.abs(shades - np.median(shades)) <= 2 * TOLERANCE).mean() >= PLAIN_SHARE_MIN
    )


def has_spot(luma: Array, area: Array) -> bool:
    """Return whether something solid, such as a small face, stands out from the mostly plain mask `area`."""
    if not area.any():
        return False
    differs = area & (np.abs(luma - np.median(luma[area])) > 2 * TOLERANCE)
    return bool(cv2.erode(differs.astype(np.uint8), np.ones((SPOT_SIDE_MIN,) * 2), borderValue=(0,)).any())


def _rounded(luma: Array, box: Outline) -> Outline:
    """Give a rectangle the largest radius at which its corners are plain."""
    inside = _inside(luma, box)
    for radius in (share * min(box.width, box.height) for share in ROUNDINGS):
        # Eight pixels on the diagonals rule out most radii at little cost.
        near, far = int(radius / 5), -1 - int(radius / 5)
        probes = inside[[0, 0, -1, -1, near, near, far, far], [0, -1, 0, -1, near, far, near, far]]
        if np.ptp(probes) <= 4 * TOLERANCE and has_plain_corners(luma, replace(box, radius=radius)):
            return replace(box, radius=radius)
    return box


def _inside(samples: Array, box: Outline) -> Array:
    return samples[
        round(box.top) : round(box.top + box.height), round(box.left) : round(box.left + box.width)
    ]


def _backgrounds(rgb: Array) -> Iterator[Array]:
    """Yield the colours of the large plain areas. Most photographs have none."""
    sample = (
        rgb[:: max(1, rgb.shape[0] // 64) | 1, :: max(1, rgb.shape[1] // 64) | 1].reshape(-1, 3).astype(int)
    )
    codes, counts = np.unique(sample @ (1 << 16, 1 << 8, 1), return_counts=True)
    for at in np.argsort(-counts)[:BACKGROUNDS_MAX]:
        if counts[at] >= BACKGROUND_SHARE_MIN * len(sample):
            yield codes[at] >> np.array([16, 8, 0]) & 255


def _shapes(rgb: Array, colour: Array, tolerance: int) -> list[Array]:
    """Return the contours of the largest shapes that stand out from one colour, without text and lines."""
    differs = cv2.bitwise_not(cv2.inRange(rgb, colour - tolerance, colour + tolerance))
    solid = cv2.morphologyEx(differs, cv2.MORPH_OPEN, np.ones((5, 5)))
    contours = cv2.findContours(solid, cv2.RETR_LIST, cv2.CHAIN_APPROX_SIMPLE)[0]
    # The contours of shapes have a negative area, and those of holes a positive one.
    large = (item for item in contours if -cv2.contourArea(item, oriented=True) > SIDE_MIN**2 / 2)
    return sorted(large, key=cv2.contourArea, reverse=True)[: 2 * OUTLINES_MAX]


def _fitted_shapes(rgb: Array, luma: Array) -> Iterator[Outline]:
    """Yield a circle or a rectangle for each shape on any of the page's backgrounds."""
    seen: set[Outline] = set()
    for tolerance, colour in product(BACKGROUND_TOLERANCES, _backgrounds(rgb)):
        for rank, contour in enumerate(_shapes(rgb, colour, tolerance)):
            left, top, width, height = cv2.boundingRect(contour)
            box = Outline(left=left, top=top, width=width, height=height)
            if min(width, height) < 0.75 * SIDE_MIN or (box in seen and tolerance < TOLERANCE):
                continue
            seen.add(box)
            area, ((x, y), radius) = cv2.contourArea(contour), cv2.minEnclosingCircle(contour)
            may_be_round = radius < 0.6 * max(width, height) < min(width, height)
            if may_be_round and (circle := _fit_circle(luma, x + 0.5, y + 0.5, radius)):
                yield from _with_and_without_ring(luma, circle)
                continue
            if area >= 0.5 * width * height and not _is_panel(luma, box):
                snapped = _snapped(luma, box)
                yield _rounded(luma, snapped)
                yield from _tiles(luma, snapped)
            if rank < 2 and tolerance == TOLERANCE and area < 0.98 * cv2.contourArea(cv2.convexHull(contour)):
                yield from _circles_in(luma, box)


def _is_panel(luma: Array, box: Outline) -> bool:
    """Return whether most of an area has two shades, as a toolbar, a card or a block of text does."""
    sample = _inside(luma, box)[:: int(box.height) // 32 + 1, :: int(box.width) // 32 + 1]
    return bool(plain_pixels(sample.ravel()).mean() >= PANEL_SHARE_MIN)


def _snapped(luma: Array, box: Outline) -> Outline:
    """Move each side of a rectangle inwards past the faint noise that compression leaves around an image."""
    inside = _inside(luma, box)

    def inset(lines: Array, outside: Array) -> int:
        if not outside.size:
            return 0
        strip = np.vstack([outside, lines[:SNAP_PIXELS]]).astype(np.float32)
        steps = np.abs(np.diff(strip, axis=0)).mean(axis=1)
        return int((steps >= 0.7 * steps.max()).argmax())

    top = inset(inside, _inside(luma, replace(box, top=box.top - 1, height=1)))
    bottom = inset(inside[::-1], _inside(luma, replace(box, top=box.top + box.height, height=1)))
    left = inset(inside.T, _inside(luma, replace(box, left=box.left - 1, width=1)).T)
    right = inset(inside.T[::-1], _inside(luma, replace(box, left=box.left + box.width, width=1)).T)
    return Outline(
        left=box.left + left,
        top=box.top + top,
        width=box.width - left - right,
        height=box.height - top - bottom,
    )


def _fit_circle(luma: Array, x: float, y: float, radius: float) -> Outline | None:
    """Refine an estimated circle with the strongest edges near it. Return None if too few edges lie on a circle."""
    terms = np.stack([np.cos(ANGLES), np.sin(ANGLES), np.ones(RAYS)], axis=1)
    radii = radius + np.arange(-SNAP_PIXELS - radius / 25, 4, 0.5)
    rays = _rays(luma, x, y, radii)
    steps = cv2.absdiff(rays[:, 3:], rays[:, :-3])
    # A faint edge with nothing outside it is likelier to be the outline than a strong one further in.
    beyond = np.pad(np.maximum.accumulate(steps[:, ::-1], axis=1)[:, -6::-1], ((0, 0), (0, 5)), "edge")
    edges = radii[(steps / (1.0 + np.minimum(beyond, 4))).argmax(axis=1)] + 0.75
    is_edge = steps.max(axis=1) > 1
    # Of the circles through three evenly spaced edges, take the one that most others lie on.
    triples = (np.arange(RAYS)[:, None] + (0, RAYS // 4, RAYS // 2)) % RAYS
    circles = np.linalg.solve(terms[triples], edges[triples, None])[..., 0]
    agreeing = is_edge & (np.abs(circles @ terms.T - edges) <= max(0.6, radius / 100))
    kept = agreeing[agreeing.sum(axis=1).argmax()]
    if kept.mean() < ON_CIRCLE_SHARE_MIN:
        return None
    right, lower, radius = np.linalg.lstsq(terms[kept], edges[kept])[0].tolist()
    return _circle(x + right, y + lower, radius)


def _with_and_without_ring(luma: Array, circle: Outline) -> Iterator[Outline]:
    """Yield a circle. If it has a plain border, as many avatars do, also yield the circle inside that border."""
    yield circle
    x, y = circle.left + circle.radius, circle.top + circle.radius
    radii = np.arange(circle.radius - 1, (1 - RING_SHARE_MAX) * circle.radius - 2, -0.5)
    low, high = np.percentile(_rays(luma, x, y, radii), (10, 90), axis=0)
    if inset := int((high - low > (high - low).max() / 2).argmax()):
        yield _circle(x, y, float(radii[inset]) + 0.25)


def _rays(luma: Array, x: float, y: float, radii: Array) -> Array:
    """Return the brightness at these distances from a point, with one row for each direction."""
    across = (x - 0.5 + np.outer(np.cos(ANGLES), radii)).astype(np.float32)
    down = (y - 0.5 + np.outer(np.sin(ANGLES), radii)).astype(np.float32)
    return cv2.remap(luma, across, down, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)


def _circle(x: float, y: float, radius: float) -> Outline:
    return Outline(left=x - radius, top=y - radius, width=2 * radius, height=2 * radius, radius=radius)


def _circles_in(luma: Array, box: Outline) -> Iterator[Outline]:
    """Yield the circles inside a larger shape, such as an avatar that overlaps a banner."""
    side = max(box.width, box.height)
    if side < CIRCLE_SEARCH_SIDES[0]:
        return
    scale = min(1.0, CIRCLE_SEARCH_SIDES[1] / side)
    small = cv2.GaussianBlur(resized(_inside(luma, box), scale), (3, 3), 0)
    circles: Array | None = cv2.HoughCircles(
        small, cv2.HOUGH_GRADIENT_ALT, 1.5, SIDE_MIN, param1=200, param2=0.7, minRadius=SIDE_MIN // 3
    )
    for x, y, radius in [] if circles is None else (circles[0, :OUTLINES_MAX] / scale).tolist():
        # A ring around an avatar has two edges, and the search may have found the outer one.
        for rough in (radius, radius - 4):
            if circle := _fit_circle(luma, box.left + x + 0.5 / scale, box.top + y + 0.5 / scale, rough):
                yield from _with_and_without_ring(luma, circle)


def _tiles(luma: Array, box: Outline) -> Iterator[Outline]:
    """Yield the squares of a sheet that has no gaps between them, or nothing if the area has no such seams."""
    inside = _inside(luma, box)

    def is_seam(lines: Array, position: float) -> bool:
        strip = lines[round(position) - 5 : round(position) + 5]
        steps = cv2.absdiff(strip[1:], strip[:-1]).mean(axis=1)
        return bool(steps[3:6].max() > SEAM_RATIO_MIN * (1 + steps[[0, 1, -2, -1]].mean()))

    for rows in range(min(OUTLINES_MAX, int(box.height) // SIDE_MIN), 0, -1):
        side = box.height / rows
        columns = round(box.width / side)
        if (
            rows * columns > 1
            and abs(columns * side - box.width) <= 2
            and all(is_seam(inside, row * side) for row in range(1, rows))
            and all(is_seam(inside.T, column * side) for column in range(1, columns))
        ):
            for row, column in islice(product(range(rows), range(columns)), OUTLINES_MAX):
                yield Outline(
                    left=box.left + column * side, top=box.top + row * side, width=side, height=side
                )
            return
