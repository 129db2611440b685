"""Reads generated portraits ("stand-ins"), and picks one at random to replace a large face in a photograph.

The pick is among all portraits whose attributes, such as pose and age, suit the real face. Callers cannot
choose a portrait, and must supply many different faces. This keeps the feature from being used to put a
particular person into a photograph. A set that is built so that only one portrait fits defeats the random choice,
but the record of the result still names that set.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import cv2
import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.anonymization_json import STAND_INS_MAX, stand_ins_digest
from facechain.media.anonymization.painter import shipped_painter
from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import (
    AGE,
    AGE_GROUPS,
    CONTEXT,
    DETAIL,
    MARGIN,
    PADDED_SIDE,
    SIDE,
    SKIN,
    VALUES,
    YAW,
    mirrored,
)
from facechain.media.files.image_finder import open_images
from facechain.media.pixels.limits import ImageRejected
from facechain.system.errors import ConfigError, ExplainedError, MissingPackageError

from .fitting import fit_face
from .outline import ANGLES, DARK_OFFSET, find_outline

if TYPE_CHECKING:
    from facechain.media.anonymization.painter import FacePainter
    from facechain.media.faces.detection import Detector

DIFFERENT_FACES_MIN: Final = 20
STORED_DETAIL: Final = 10
"""Portraits are stored at up to this many times the resolution of an aligned 64 x 64 face crop.

At this limit, the face is 350 pixels wide.
"""
SEARCH_SIDE: Final = 256
"""The length in pixels to which a portrait's longer side is shrunk before its face is detected.

Detection is much faster at this size, and still finds a large face.
"""
DUPLICATE_CORRELATION: Final = 0.9
"""Two portraits count as duplicates if the centres of their faces (eyes to mouth) correlate at least this much.

The faces are also compared with one of them mirrored.
"""
YAW_MAX: Final = 3
"""How far the head in a usable portrait may be turned sideways. The value 3 means about 25 degrees.

Beyond that, the outline of the face is not found reliably.
"""
MISSING_SHARE_MAX: Final = 0.2
"""A portrait is cropped too tightly if more than this share of the face and its surroundings lies outside the image."""
SAME_AGE_MIN: Final = 4
"""If at least this many suitable portraits are in the real face's age group, one of those replaces the face.

Otherwise neighbouring age groups are allowed too, within `_AGE_LIMITS`. A portrait's mirror image counts
separately.
"""
TOLERANCES: Final = {
    "yaw": 2,
    "pitch": 1.3,
    "light": 0.25,
    "smile": 0.4,
    "male": 0,
    "glasses": 0,
    "older": 0.5,
}
"""For each face attribute, the largest allowed difference between a portrait and the real face that it replaces."""
_AGE_LIMITS: Final = (AGE_GROUPS[10], AGE_GROUPS[20])
"""No stand-in crosses these ages. A child gets no teenager's portrait, as the model takes some adults for teenagers."""
_INNER_FACE: Final = (slice(26, 58), slice(18, 46))
_TILTS: Final = np.radians(np.arange(-12, 13, 2))
BRIGHTENING_MAX: Final = 1.25
DARKENING_MAX: Final = 1.4
"""Largest factor by which a portrait's skin is darkened to match the real face.

More darkening than brightening is allowed, because portraits are usually well lit.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Portrait:
    """A face that was cut out of a generated image, for use as a replacement for real faces."""

    jpeg: bytes
    """The face with a margin around it, compressed as JPEG to save memory."""
    crop: Array
    """The face as a 64 x 64 image, aligned so that eyes, nose and mouth are at standard positions."""
    outline: Array
    detail: float
    """The portrait's resolution, as a multiple of the resolution of an aligned 64 x 64 face crop."""
    is_tight: bool = False
    """Whether the image ends so close to the face that its repeated edge pixels can show in a result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StandIn:
    """A generated portrait, possibly mirrored, that was picked to replace one real face."""

    portrait: Portrait
    values: Array
    """The portrait's attributes, such as pose and skin colour. If it is used mirrored, they describe the mirror image."""
    is_mirrored: bool

    def fit(self, surroundings: Array, values: Array, mask: Array) -> Array:
        """Paste this portrait's face into `surroundings`, a crop with a painted face, and return the result.

        The crop may have any resolution. The portrait is adapted to `values`, the real face's attributes such
        as skin colour. `mask` marks the area to replace.
        """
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
        self,
        portraits: Sequence[Portrait],
        file_hashes: Sequence[bytes],
        skipped: Counter[str],
        warnings: Sequence[str] = (),
    ) -> None:
        self._portraits = tuple(portraits)
        self._values: dict[str, Array] = {}
        self.file_hashes = tuple(sorted(file_hashes))
        """The SHA-256 of each portrait file that is in use."""
        self.digest = stand_ins_digest(file_hashes)
        """The id of this set of portraits in C2PA manifests and on the ledger.

        It is the hex SHA-256 of the concatenated `file_hashes`.
        """
        self.skipped = dict(skipped)
        """The number of images that are not in use, for each reason."""
        self.warnings = tuple(warnings)
        """Messages about portraits that are in use, but will look bad."""

    def __len__(self) -> int:
        return len(self._portraits)

    def draw(self, wanted: Array, painter: FacePainter, rng: np.random.Generator) -> Iterator[StandIn]:
        """Yield, in random order, the portraits that are suitable to replace a face. Mirror images are included.

        `wanted` has that face's attributes, such as pose, skin colour and age. `painter` measures those of
        the portraits.
        """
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
        fits &= np.digitize(values[:, AGE], _AGE_LIMITS) == np.digitize(wanted[AGE], _AGE_LIMITS)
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
    """Load generated portraits to use as replacements for large faces in photographs.

    Pass the result to the anonymiser as `stand_ins`. By doing so, you declare that the portraits show no real
    person.

    An image is skipped unless it has exactly one face, at least 105 pixels wide and free of hair and
    jewellery. Near-duplicates count once.

    Args:
        path: a folder or zip archive with at most 1,000 images. Each image takes about 0.2 MB of memory.
        detector: a face detector from `open_detector`.
        on_progress: called with the name of the step, the number of the image and the total.

    Raises:
        ConfigError: there are too many images, or fewer than 20 different usable faces.
    """
    portraits: dict[bytes, Portrait] = {}
    signatures: list[Array] = []
    skipped: Counter[str] = Counter()
    tight: list[str] = []
    with open_images(path, follow_links=True) as images:
        if len(images) > STAND_INS_MAX:
            raise ConfigError(
                f"{path} has {len(images):,} images, but at most {STAND_INS_MAX:,} can be used as stand-ins",
                advice="copy some of them into a separate folder, and use that folder instead",
            )
        for number, image in enumerate(images, 1):
            on_progress("stand-ins", number, len(images))
            try:
                data = image.read()
                portrait = _read_portrait(read_bare(data).rgb, detector)
            except MissingPackageError:
                raise
            except ExplainedError, ImageRejected:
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
                if portrait.is_tight:
                    tight.append(image.name)
    if len(portraits) < DIFFERENT_FACES_MIN:
        reasons = "".join(f"; {reason}: {count:,}" for reason, count in skipped.items())
        raise ConfigError(
            f"stand-ins need at least {DIFFERENT_FACES_MIN} different faces, but {path} has {len(portraits)} usable ones{reasons}",
            advice="add generated portraits, each with one large face",
        )
    return StandIns(list(portraits.values()), list(portraits), skipped, _tight_warnings(tight))


def _tight_warnings(names: Sequence[str]) -> list[str]:
    if not names:
        return []
    which = (
        f"{len(names):,} stand-ins, such as {names[0]}, are" if names[1:] else f"the stand-in {names[0]} is"
    )
    advice = "Use portraits that show the whole head; images from the `portraits` generator do not."
    return [f"{which} cropped too tightly, which leaves seams and streaks in new faces. {advice}"]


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
    crop = placement.cut(image, SIDE)
    factor = min(round(placement.scale), STORED_DETAIL)
    padded = (
        placement.tilted(_remaining_tilt(crop))
        .padded(MARGIN)
        .enlarged(factor)
        .cut(image, PADDED_SIDE * factor, interpolation=cv2.INTER_CUBIC)
    )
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
        is_tight=_missing_share(placement, image) > MISSING_SHARE_MAX,
    )


def _missing_share(placement: Placement, image: Array) -> float:
    """Return the share of a face and its surroundings that lies beyond the edges of its image."""
    rows, columns = np.mgrid[CONTEXT]
    points = placement.padded(MARGIN).to_image(columns + 1j * rows)
    x, y = points.real, points.imag
    return float(np.mean((x < 0) | (y < 0) | (x >= image.shape[1]) | (y >= image.shape[0])))


def _remaining_tilt(crop: Array) -> float:
    """Return by how many radians the face in an aligned crop is still tilted; the detector underrates a tilt.

    Brows, eyes and lips are horizontal lines, so brightness changes most sharply between the rows of an upright face.
    """
    features, whole = _features(crop).astype(np.float32), Placement(origin=0j, step=1 + 0j)
    rows = (whole.tilted(tilt).cut(features, SIDE)[_INNER_FACE][:, 3:-3].mean(axis=1) for tilt in _TILTS)
    return float(_TILTS[np.argmax([np.diff(row, 2).std() for row in rows])])


def _features(crop: Array) -> Array:
    """Return a grey image of a crop's facial features, on which colour, lighting and compression have little effect."""
    grey = np.log(crop.mean(axis=2) + DARK_OFFSET)
    return np.asarray(cv2.GaussianBlur(grey, (0, 0), 0.8) - cv2.GaussianBlur(grey, (0, 0), 2.5))


def _signatures(portrait: Portrait) -> Array:
    """Return two unit vectors for detecting duplicate portraits: one for the face, and one for its mirror image."""
    inner = _features(portrait.crop)[_INNER_FACE]
    inner = (inner - inner.mean()) / (inner.std() * np.sqrt(inner.size) + 1e-9)
    return np.array([inner.ravel(), inner[:, ::-1].ravel()], np.float32)
