"""Reads a set of generated portraits, and draws one at random for a large face.

A portrait is drawn from all those that fit the face's steering values. Callers cannot choose one, and a set needs many
different faces, so that this is no tool for putting a particular person into a photograph.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np

from ....consensus.base.hashing import sha256
from ...errors import ConfigError, ExplainedError
from ...files.image_finder import open_images
from ...pixels.limits import ImageRejected
from ..alignment import Array, Placement
from ..face_crop import AGE, DETAIL, MARGIN, PADDED_SIDE, SIDE, SKIN, VALUES, YAW, mirrored
from ..painter import shipped_painter
from ..record import STAND_INS_MAX, stand_ins_digest
from ..strip_metadata import read_bare
from .fitting import fit_face
from .outline import ANGLES, DARK_OFFSET, find_outline

if TYPE_CHECKING:
    from ..detection import Detector
    from ..painter import FacePainter

DIFFERENT_FACES_MIN: Final = 20
STORED_DETAIL: Final = 10
"""Highest resolution at which a portrait is kept, in pixels per pixel of the aligned crop: a face of 350 pixels."""
SEARCH_SIDE: Final = 256
"""A portrait is shrunk to this longer side for the detector, which is much faster and still finds a large face."""
DUPLICATE_CORRELATION: Final = 0.9
"""Two portraits show the same face if their inner faces correlate at least this much, as they are or mirrored."""
YAW_MAX: Final = 3
"""Largest steering value `yaw` of a portrait, about 25 degrees. Beyond it, the outline of a face is not found reliably."""
SAME_AGE_MIN: Final = 4
"""Neighbouring age groups are drawn from only if fewer than this many portraits and mirror images have the same one."""
TOLERANCES: Final = {
    "yaw": 2,
    "pitch": 1.3,
    "light": 0.25,
    "smile": 0.4,
    "male": 0,
    "glasses": 0,
    "older": 0.5,
}
"""How far each steering value of a portrait may be from that of the face which it replaces."""
_INNER_FACE: Final = (slice(26, 58), slice(18, 46))
BRIGHTENING_MAX: Final = 1.25
DARKENING_MAX: Final = 1.4
"""Largest factor by which a portrait's skin is darkened. It is the larger one, because portraits are well lit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Portrait:
    """The face of one generated portrait."""

    jpeg: bytes
    """Its padded crop, compressed to save memory."""
    crop: Array
    """Its aligned crop of 64 x 64 pixels."""
    outline: Array
    detail: float
    """The resolution of its face, in pixels per pixel of the aligned crop."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StandIn:
    """A portrait that was drawn for a face, possibly as its mirror image."""

    portrait: Portrait
    values: Array
    """The steering values of the portrait, mirrored if it is."""
    is_mirrored: bool

    def fit(self, surroundings: Array, values: Array, mask: Array) -> Array:
        """Return a padded crop of any resolution with this face in it, adapted to the steering values."""
        stored = np.asarray(cv2.imdecode(np.frombuffer(self.portrait.jpeg, np.uint8), cv2.IMREAD_COLOR))
        resampling = cv2.INTER_AREA if len(stored) > len(surroundings) else cv2.INTER_CUBIC
        face, outline = (
            cv2.resize(stored, surroundings.shape[:2], interpolation=resampling)[..., ::-1],
            self.portrait.outline,
        )
        if self.is_mirrored:
            face, outline = face[:, ::-1], np.interp(np.pi - ANGLES, ANGLES, outline, period=2 * np.pi)
        return fit_face(
            np.ascontiguousarray(face), outline, self.values, values, surroundings=surroundings, mask=mask
        )


class StandIns:
    """A set of generated portraits, from `open_stand_ins`. Several threads may share it."""

    def __init__(
        self, portraits: Sequence[Portrait], file_hashes: Sequence[bytes], skipped: Counter[str]
    ) -> None:
        self._portraits = tuple(portraits)
        self._values: dict[str, Array] = {}
        self.file_hashes = tuple(sorted(file_hashes))
        """The SHA-256 of each portrait file that is in use."""
        self.digest = stand_ins_digest(file_hashes)
        """The name of the set in manifests and stages: the SHA-256 of the joined `file_hashes`, in hex."""
        self.skipped = dict(skipped)
        """The number of images that are not in use, for each reason."""

    def __len__(self) -> int:
        return len(self._portraits)

    def draw(self, wanted: Array, painter: FacePainter, rng: np.random.Generator) -> Iterator[StandIn]:
        """Yield the portraits and mirror images that fit a face's steering values, in random order."""
        if painter.digest not in self._values:
            crops = np.stack([portrait.crop for portrait in self._portraits])
            plain = painter.describe(crops)
            # Studio highlights make dark skin measure too bright, so the whole inner face sets a limit.
            plain[:, SKIN] = np.minimum(plain[:, SKIN], 1.1 * np.median(crops[:, *_INNER_FACE], axis=(1, 2)))
            self._values[painter.digest] = np.vstack((plain, mirrored(plain)))
        values = self._values[painter.digest]
        brightness = (values[:, SKIN].mean(axis=1) + DARK_OFFSET) / (wanted[SKIN].mean() + DARK_OFFSET)
        fits = (np.abs(values - wanted) <= [TOLERANCES.get(name, np.inf) for name in VALUES]).all(axis=1)
        fits &= (brightness >= 1 / BRIGHTENING_MAX) & (brightness <= DARKENING_MAX)
        fits &= (values[:, AGE] < 0) == (wanted[AGE] < 0)  # never an adult for a child, or the reverse
        if (same_age := fits & (values[:, AGE] == wanted[AGE])).sum() >= SAME_AGE_MIN:
            fits = same_age
        for index in rng.permutation(np.flatnonzero(fits)).tolist():
            yield StandIn(
                portrait=self._portraits[index % len(self)],
                values=values[index],
                is_mirrored=index >= len(self),
            )


def open_stand_ins(
    path: Path | str, detector: Detector, *, on_progress: Callable[[str, int, int], object] = lambda *_: None
) -> StandIns:
    """Read generated portraits, to pass as `stand_ins`. By using them you declare that they show no real person.

    An image is skipped unless it has exactly one face, at least 105 pixels wide and free of hair and jewellery.
    Near-duplicates count once.

    Args:
        path: a folder or zip archive with at most 1,000 images. Each takes about 0.2 MB of memory.
        detector: from `open_detector`.
        on_progress: called with the name of the step, the number of the image and the total.

    Raises:
        ConfigError: there are too many images, or fewer than 20 different usable faces.
    """
    portraits: dict[bytes, Portrait] = {}
    signatures: list[Array] = []
    skipped: Counter[str] = Counter()
    with open_images(path, follow_links=True) as images:
        if len(images) > STAND_INS_MAX:
            raise ConfigError(
                f"{path} has {len(images):,} images, but at most {STAND_INS_MAX:,} can be stand-ins",
                hint="copy some of them into another folder",
            )
        for number, image in enumerate(images, 1):
            on_progress("stand-ins", number, len(images))
            try:
                data = image.read()
                portrait = _read_portrait(read_bare(data).rgb, detector)
            except (ExplainedError, ImageRejected):
                portrait = "unreadable"
            if isinstance(portrait, str):
                skipped[portrait] += 1
            elif (
                signatures
                and (np.vstack(signatures) @ _signatures(portrait)[0]).max() >= DUPLICATE_CORRELATION
            ):
                skipped["near-duplicate"] += 1
            else:
                portraits[sha256(data)] = portrait
                signatures.append(_signatures(portrait))
    if len(portraits) < DIFFERENT_FACES_MIN:
        reasons = "".join(f"; {reason}: {count:,}" for reason, count in skipped.items())
        raise ConfigError(
            f"stand-ins need at least {DIFFERENT_FACES_MIN} different faces, but {path} has {len(portraits)} usable ones{reasons}",
            hint="add generated portraits, each with one large face",
        )
    return StandIns(list(portraits.values()), list(portraits), skipped)


def _read_portrait(image: Array, detector: Detector) -> Portrait | str:
    """Return the face of a portrait, or the reason why it cannot be used."""
    step = max(1.0, max(image.shape) / SEARCH_SIDE)
    small = cv2.resize(
        image, [max(1, round(side / step)) for side in image.shape[1::-1]], interpolation=cv2.INTER_AREA
    )
    found = [face.placement for face in detector.find(small) if face.placement]
    if len(found) != 1:
        return "not exactly one face"
    placement = found[0].within(Placement(origin=(step - 1) / 2 * (1 + 1j), step=step))
    if placement.scale < DETAIL:
        return "face too small"
    factor = min(round(placement.scale), STORED_DETAIL)
    padded = (
        placement.padded(MARGIN)
        .enlarged(factor)
        .cut(image, PADDED_SIDE * factor, interpolation=cv2.INTER_CUBIC)
    )
    crop = placement.cut(image, SIDE)
    yaw = float(shipped_painter().describe(crop[None])[0, YAW])
    if abs(yaw) > YAW_MAX:
        return "head turned too far"
    outline = find_outline(padded, yaw)
    if outline is None:
        return "hair or an object over the face"
    return Portrait(
        jpeg=cv2.imencode(".jpg", padded[..., ::-1], (cv2.IMWRITE_JPEG_QUALITY, 93))[1].tobytes(),
        crop=crop,
        outline=outline,
        detail=min(placement.scale, STORED_DETAIL),
    )


def _signatures(portrait: Portrait) -> Array:
    """Return unit vectors for the inner face and its mirror image, which ignore colour, light and compression."""
    grey = np.log(portrait.crop.mean(axis=2) + DARK_OFFSET)
    inner = (cv2.GaussianBlur(grey, (0, 0), 0.8) - cv2.GaussianBlur(grey, (0, 0), 2.5))[_INNER_FACE]
    inner = (inner - inner.mean()) / (inner.std() * np.sqrt(inner.size) + 1e-9)
    return np.array([inner.ravel(), inner[:, ::-1].ravel()], np.float32)
