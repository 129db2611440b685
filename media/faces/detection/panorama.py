"""Finds the faces of a 360-degree panorama that its flat file splits in two or stretches out of shape.

The file has longitude along its width and latitude along its height (the equirectangular projection). Its
left and right edges are neighbours, and whatever is far above or below the horizon is stretched. Those parts
are searched as a panorama viewer shows them. Directions are unit vectors: x right, y down and z forward.
"""

import math
from dataclasses import asdict, dataclass, replace
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array, Box, enclosing, union
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.credit_and_panorama_metadata import PANORAMA_SIZES, Projection
from facechain.media.faces.crop_geometry_and_attributes import SIDE

from .detector_interface import Face, Findings
from .search import FaceSearch

VIEWS_DEGREES: Final = (
    (180, 0),
    (0, 90),
    (0, -90),
    *((yaw, up) for up in (50, -50) for yaw in range(0, 360, 60)),
)
"""The directions (longitude, latitude) in which a 360-degree panorama is viewed to search it for faces.

They are the seam where its left and right edges meet, both poles, and a ring around each pole.
"""
VIEW_RADIUS: Final = 2 * math.tan(math.radians(45) / 2)
"""Half the side of a view that reaches 45 degrees from its middle, in the stereographic projection."""
CENTRAL: Final = 0.8
"""In each view of a panorama, only faces within this central fraction of its width and height are used.

The views overlap, so a face near the edge of one is central in another.
"""
VIEW_SIDE_MAX: Final = 4_096
BENT_RADIANS: Final = math.radians(35)
"""In a panorama, a face more than this angle above or below the horizon is too stretched to be replaced."""
WIDTH_MAX: Final = 2**15 - 2
"""The longest image side that OpenCV can resample. A larger panorama is shrunk before views are taken from it."""
PLAIN_EDGE: Final = 3
"""An image is not guessed to be a panorama if its left edge varies less than this (standard deviation, of 255).

The left and right edges of a plain margin or backdrop match too.
"""
_BAND: Final = 64
_STEPS: Final = np.linspace(0, 1, 17)


@dataclass(frozen=True, slots=True, kw_only=True)
class Sphere:
    """Where an image lies in a full panorama of 360 by 180 degrees. All values are pixels of the image."""

    width: float
    height: float
    left: float = 0
    top: float = 0

    def to_image(self, directions: Array) -> Array:
        """Return the points of the image, as x + iy, that lie in the given directions."""
        x, y, z = np.moveaxis(directions, -1, 0)
        across = ((np.arctan2(x, z) / math.tau + 0.5) * self.width - self.left) % self.width
        down = (np.arcsin(y.clip(-1, 1)) / math.pi + 0.5) * self.height - self.top
        return np.asarray(across - 0.5 + 1j * (down - 0.5))


def find_sphere(image: Array, projection: Projection | None) -> Sphere | None:
    """Return where an RGB image lies in its panorama, or None if it is no panorama.

    A full panorama that has lost its `projection` is recognised too: it is twice as wide as high, and its
    edges match and are not of one colour. The stated sizes are scaled, because editors shrink a panorama
    without updating them.
    """
    height, width = image.shape[:2]
    if projection is not None:
        full_width, full_height, cropped_width, _, left, top = map(projection.sizes.get, PANORAMA_SIZES)
        scale = width / max(cropped_width or width, 1)
        around = max((full_width or 0) * scale, width)
        down = max(full_height * scale if full_height else around / 2, height)
        top_pixels = (down - height) / 2 if top is None else top * scale
        return Sphere(width=around, height=down, left=(left or 0) * scale, top=top_pixels)
    if abs(width - 2 * height) > 1 or height < SIDE:
        return None
    second, first, last, before_last = (image[:, column].astype(int) for column in (1, 0, -1, -2))
    if first.std(axis=0).max() < PLAIN_EDGE:
        return None
    usual = (np.abs(first - second).mean() + np.abs(last - before_last).mean()) / 2
    return Sphere(width=width, height=height) if np.abs(first - last).mean() <= 2 * usual + 2 else None


@dataclass(frozen=True, slots=True, kw_only=True)
class _View:
    """A square image of a part of a panorama. Its stereographic projection keeps the shape of a face."""

    rotation: Array
    side: int

    @classmethod
    def of(cls, longitude: float, latitude: float, sphere: Sphere) -> _View:
        turn, tilt = (cv2.Rodrigues(np.radians(axis))[0] for axis in ((0, longitude, 0), (latitude, 0, 0)))
        side = round(2 * VIEW_RADIUS * sphere.width / math.tau)
        return cls(rotation=(turn @ tilt).astype(np.float32), side=min(max(side, 32), VIEW_SIDE_MAX))

    def directions(self, points: Array) -> Array:
        plane = ((points + 0.5 + 0.5j) / self.side - (0.5 + 0.5j)) * VIEW_RADIUS
        square = np.abs(plane) ** 2
        local = np.stack((2 * plane.real, 2 * plane.imag, 1 - square), axis=-1) / (1 + square[..., None])
        return np.asarray(local @ self.rotation.T)

    def is_central(self, box: Box) -> bool:
        """Return whether the middle of the rectangle `box` lies well inside this view of the panorama."""
        return all(abs(low + high - self.side) < CENTRAL * self.side for low, high in (box[::2], box[1::2]))

    def render(self, image: Array, sphere: Sphere) -> Array:
        """Return the view's pixels. They are black where the image does not reach."""
        view, steps = np.empty((self.side, self.side, 3), np.uint8), np.arange(self.side, dtype=np.float32)
        for top in range(0, self.side, _BAND):
            points = sphere.to_image(self.directions(steps + 1j * steps[top : top + _BAND, None]))
            across, down = points.real.astype(np.float32), points.imag.astype(np.float32)
            band = cv2.remap(image, across, down, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
            band[(across > image.shape[1]) | (down < -1) | (down > image.shape[0])] = 0
            view[top : top + _BAND] = band
        return view


def search_panorama(image: Array, sphere: Sphere, search: FaceSearch, flat: Findings) -> Findings:
    """Search a 360-degree panorama as a viewer shows it, and add the faces to those found in the `flat` image.

    The added faces are to be covered, not replaced. One that the left and right edges split is listed once
    for each half.
    """
    source, factor = image, min(WIDTH_MAX / max(image.shape), 1)
    if factor < 1:
        source = cv2.resize(image, [max(int(side * factor), 1) for side in image.shape[1::-1]])
    in_source = Sphere(**{name: factor * value for name, value in asdict(sphere).items()})
    seen: list[tuple[Face, _View, bool]] = []
    for longitude, latitude in VIEWS_DEGREES:
        view = _View.of(longitude, latitude, sphere)
        if (pixels := view.render(source, in_source)).any():
            found = search.search(pixels, upright_only=abs(latitude) not in {0, 90})
            seen += [(face, view, True) for face in found.faces if view.is_central(face.box)]
            seen += [(face, view, False) for face in found.suggestions if view.is_central(face.box)]
            flat = replace(flat, warnings=tuple(dict.fromkeys((*flat.warnings, *found.warnings))))
    faces, added, suggestions = list(flat.faces), list[Face](), list[Face]()
    for face, view, is_face in sorted(seen, key=lambda item: (not item[2], -item[0].confidence)):
        parts = _in_flat_image(face, view, sphere, image)
        for part in parts:
            is_plain = len(parts) == 1 and not part.is_distorted
            if is_plain and any(_share_within(part.box, other.box) > 0.5 for other in faces + added):
                continue
            if is_face:
                faces = [other for other in faces if _share_within(other.box, part.box) < 0.9]
                added = _joined(added, part)
            elif all(_share_within(part.box, other.box) < 0.5 for other in added):
                suggestions.append(part)
    return replace(flat, faces=(*faces, *added)).merged(Findings(faces=(), suggestions=tuple(suggestions)))


def _in_flat_image(face: Face, view: _View, sphere: Sphere, image: Array) -> list[Face]:
    """Return the rectangles of the flat image that contain a face of a view: two if the seam splits it."""
    left, top, right, bottom = face.box
    directions = view.directions(
        left + _STEPS * (right - left) + 1j * (top + _STEPS[:, None] * (bottom - top))
    )
    points = sphere.to_image(directions).ravel()
    across = np.sort(points.real)
    high, low, gaps = points.imag.min(), points.imag.max(), np.diff(across)
    heights = directions[..., 1]
    if max(gaps.max(), across[0] + sphere.width - across[-1]) < sphere.width / 3:  # around a pole
        spans = [(0, sphere.width)]
        high, low = (high, image.shape[0]) if heights.mean() > 0 else (0, low)
    elif gaps.max() > sphere.width / 3:
        spans = [(0, across[gaps.argmax()]), (across[gaps.argmax() + 1], sphere.width)]
    else:
        spans = [(across[0], across[-1])]
    return [
        Face(
            box=enclosing(np.array([complex(start, high), complex(end, low)]), image),
            placement=None,
            fill_reason=FillReason.PANORAMA,
            confidence=face.confidence,
            is_distorted=bool(abs(heights.mean()) > math.sin(BENT_RADIANS)),
        )
        for start, end in spans
        if start < image.shape[1] and high < image.shape[0] and low >= 0
    ]


def _joined(faces: list[Face], new: Face) -> list[Face]:
    """Add `new` to `faces`. If one of them mostly overlaps it, they are one face, and get the rectangle around both."""
    for at, face in enumerate(faces):
        if max(_share_within(new.box, face.box), _share_within(face.box, new.box)) > 0.6:
            is_distorted = face.is_distorted or new.is_distorted
            faces[at] = replace(face, box=union(face.box, new.box), is_distorted=is_distorted)
            return faces
    return [*faces, new]


def _share_within(box: Box, other: Box) -> float:
    """Return the fraction of the rectangle `box` that lies within `other`."""
    width, height = (max(min(box[at + 2], other[at + 2]) - max(box[at], other[at]), 0) for at in (0, 1))
    return width * height / ((box[2] - box[0]) * (box[3] - box[1]))
