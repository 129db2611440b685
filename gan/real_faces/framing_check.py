"""Decides whether two sets of faces are framed alike, so that comparing their images means something.

Pixels, and most feature networks, see a face that is moved or scaled by a tenth as another image. So every command
whose result depends on the framing first measures where the faces lie, in a sample of each set. Only the central square
of an image counts, because the commands use no more.
"""

import cmath
import hashlib
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import zip_longest
from typing import Final

import numpy as np

from facechain.media.faces.alignment import Array, Placement

from .decode_image import Pixels
from .face_template import face_scores, places

type Images = Sequence[Pixels] | Pixels

SAMPLE_IMAGES: Final = 64
"""The most images of a set that are examined."""
LARGE_SAMPLE_IMAGES: Final = 256
"""The most that are examined if the set may have been put together from several sources."""
DISTANCE_MAX: Final = 0.055
"""The largest `Reframing.distance` between sets that count as framed alike, unless the caller can test the effect."""
FOUND_MIN: Final = 0.9
"""The share of the copies that a comparison must be able to find."""
_FOUND_IN_TRIAL_MIN: Final = 0.92
"""The same share in a trial with moved faces. It is higher, because the trial is small and its copies have no noise."""
_HARMLESS_DISTANCE: Final = 0.02
_ALIGNMENT_ERROR: Final = 0.02
"""Sets that differ at all were probably aligned by different methods, which place each face about this far apart."""
_GOLDEN_ANGLE: Final = math.pi * (3 - math.sqrt(5))
_NEAR: Final = np.array([0.1, 0.1, 0.22])
"""How far a face may lie from its set's typical place: sideways and vertically at size 1, and in the log of its size."""
_STRAY_DISTANCE: Final = 0.06
"""A face that lies farther than this from the typical place has another framing, unless the whole set is that loose."""
_FACE_SCORE_MIN: Final = 0.22
_CLEAR_SCORE_MIN: Final = 0.34
_SOFTNESS: Final = 0.03
"""Places whose scores are within about this much of the best are averaged, which locates a face between two of them."""
_PLACE_DEVIATION: Final = 0.017
_SIZE_DEVIATION: Final = 0.055
"""How much the measured place and size vary among aligned faces of CelebA and LFW."""
_SPREAD_IMAGES_MIN: Final = 12
"""With fewer images, one misplaced face would make a set seem loosely aligned."""
_ERRORS: Final = 3
"""A difference counts only beyond this many standard errors, so that a small batch raises no false alarm."""
_SAME_PLACE: Final = 0.05
_SAME_SIZE: Final = 0.1
"""How far a face of the same source lies from the typical place at size 1, and from the log of the typical size."""
_OTHER_FACE_SCORE_MIN: Final = 0.33
_TURNED_FACE_SCORE_MIN: Final = 0.12
_MISFITS_HARMLESS: Final = 0.07
"""If no more of the first sample are misfits, a fifth of the set cannot be."""
_MISFITS_MAX: Final = 0.12
"""The template recognises only 65 to 95% of the misfits, so a set in which a fifth are misfits shows at least this share."""
_MISFITS_MAX_IF_TURNED: Final = 0.23
"""The limit where faces often turn away. In FairFace, the template takes one image in seven for a misfit."""
_FRONTAL_SCORE_MIN: Final = 0.42
"""The faces of a set count as frontal if half of them reach this score."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Misfits:
    """The shares of a set's images that lack its typical framing."""

    reframed: float = 0
    """Images with a clear face in another place or of another size."""
    total: float = 0
    """Those, and images with nothing like a face in the typical place, such as whole photographs."""
    total_max: float = _MISFITS_MAX
    """The `total` from which the set counts as mixed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasuredFraming:
    """Where the images of a set have their faces. Lengths are shares of the side of the central square."""

    centre: complex
    """The middle of the typical face, as x + iy."""
    size: float
    """The size of the typical face. It is 1 in an aligned crop."""
    spread: float
    """How far single faces lie from `centre`, as the standard deviation along one axis."""
    share: float
    """The share of the images that have a face near that place."""
    images: int
    is_clear: bool = True
    """Whether the faces are distinct and well aligned. Those of a barely trained generator are not."""
    misfits: Misfits = Misfits()


ALIGNED: Final = MeasuredFraming(centre=0.5 + 0.665j, size=1.015, spread=0.013, share=0.97, images=1_000)
"""The framing of `facechain crop` and of the generator celeba-32."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reframing:
    """The change that takes the images of one set to the framing of another."""

    centre: complex
    shift: complex
    zoom: float
    scatter: float
    """How far single faces move in addition, if one set is aligned less precisely than the other."""

    @classmethod
    def between(cls, one: MeasuredFraming, other: MeasuredFraming) -> Reframing:
        """Return the change from `one` to `other`, less the part that small samples could show by chance."""
        error = _ERRORS * math.sqrt(1 / one.images + 1 / other.images)
        doubt = max(error - _ERRORS * math.sqrt(2 / SAMPLE_IMAGES), 0)  # the limits allow for the rest
        shift, growth = other.centre - one.centre, math.log(other.size / one.size)
        tight, loose = sorted((one.spread, other.spread))
        if min(one.images, other.images) < _SPREAD_IMAGES_MIN:
            loose = tight
        doubt *= max(max(one, other, key=lambda framing: framing.images).spread / _PLACE_DEVIATION, 1)
        return cls(
            centre=one.centre,
            shift=shift * _share_beyond(abs(shift), doubt * _PLACE_DEVIATION * other.size),
            zoom=math.exp(growth * _share_beyond(abs(growth), doubt * _SIZE_DEVIATION)),
            scatter=math.sqrt(max((loose / (1 + error * 0.4)) ** 2 - max(tight, _PLACE_DEVIATION) ** 2, 0)),
        )

    @property
    def distance(self) -> float:
        """How far a typical pixel moves, as a share of the image's side."""
        middle = self.shift + (self.zoom - 1) * (0.5 + 0.5j - self.centre)
        return math.hypot(abs(middle), math.log(self.zoom) / 2, self.scatter, self.scatter)

    def apply(self, images: Images) -> Pixels:
        """Return square images of one size in the other framing, as sets of different origin would have them."""
        side, step, moved = len(images[0]), 1 / self.zoom, []
        for number, image in enumerate(images):
            # These points spread like a normal distribution, and are the same each time.
            normal = math.sqrt(-2 * math.log((number + 0.5) / len(images)))
            error = cmath.rect(math.hypot(self.scatter * normal, _ALIGNMENT_ERROR), _GOLDEN_ANGLE * number)
            origin = (self.centre - step * (self.centre + self.shift + error)) * side + (step - 1) / 2 * (
                1 + 1j
            )
            moved.append(Placement(origin=origin, step=step).cut(image, side))
        return np.stack(moved)


def sample_of(images: Images, most: int = SAMPLE_IMAGES) -> list[Pixels]:
    """Return copies of up to `most` evenly spaced images."""
    count = min(len(images), most)
    return [images[row * len(images) // count].copy() for row in range(count)]


def sample_by_hash(images: Images) -> list[Pixels]:
    """Return copies of up to `LARGE_SAMPLE_IMAGES` images. No pattern in the order of the files can bias the choice."""
    ordered = sorted(images, key=lambda image: hashlib.sha256(image.tobytes()).digest())
    return [image.copy() for image in ordered[:LARGE_SAMPLE_IMAGES]]


def measure_framing(images: Images, most: int = SAMPLE_IMAGES) -> MeasuredFraming | None:
    """Return where up to `most` of the images have their faces, or None if they have none at a common place."""
    scores = np.stack([face_scores(image) for image in sample_of(images, most)])
    mean = scores.mean(axis=0)
    if mean.max() < 0.07 + 0.23 / math.sqrt(len(scores)):  # what the best place gets without any face
        return None
    typical = places()[mean.argmax()]
    reach = _NEAR * (math.exp(typical[2]), math.exp(typical[2]), 1)
    is_near = (np.abs(places() - typical) <= reach).all(axis=1)
    best = scores[:, is_near].max(axis=1)
    has_face = best >= min(_FACE_SCORE_MIN, best.max())
    weights = np.exp(scores[has_face][:, is_near] / _SOFTNESS)
    found = weights @ places()[is_near] / weights.sum(axis=1, keepdims=True)
    distances = np.hypot(*(found[:, :2] - np.median(found[:, :2], axis=0)).T)
    is_typical = distances <= max(_STRAY_DISTANCE, 2.5 * float(np.median(distances)))
    x, y, growth = found[is_typical].mean(axis=0).tolist()
    framing = MeasuredFraming(
        centre=complex(x, y),
        size=math.exp(growth),
        spread=math.sqrt(found[is_typical, :2].var(axis=0).mean()),
        share=float((is_typical & ~_is_elsewhere(scores, best)[has_face]).sum() / len(scores)),
        images=len(scores),
        is_clear=bool(mean.max() >= _CLEAR_SCORE_MIN),
    )
    return replace(framing, misfits=_find_misfits(scores, framing))


def _find_misfits(scores: Array, typical: MeasuredFraming) -> Misfits:
    x, y, growth = places().T
    looseness = max(3 * typical.spread / (_SAME_PLACE * typical.size), 1)
    is_near = np.abs(x + 1j * y - typical.centre) <= _SAME_PLACE * typical.size * looseness
    is_near &= np.abs(growth - math.log(typical.size)) <= _SAME_SIZE * looseness
    best = scores[:, is_near].max(axis=1, initial=0)
    is_reframed = _is_elsewhere(scores, best) & (scores.max(axis=1) >= _OTHER_FACE_SCORE_MIN)
    in_place = best[~is_reframed & (best >= _TURNED_FACE_SCORE_MIN)]
    is_frontal = not len(in_place) or np.median(in_place) >= _FRONTAL_SCORE_MIN
    is_misfit = is_reframed | (best < (_FACE_SCORE_MIN if is_frontal else _TURNED_FACE_SCORE_MIN))
    return Misfits(
        reframed=float(is_reframed.mean()),
        total=float(is_misfit.mean()),
        total_max=_MISFITS_MAX if is_frontal else _MISFITS_MAX_IF_TURNED,
    )


def framing_difference(
    views: Sequence[Images],
    generated: Images | MeasuredFraming,
    *,
    is_training_data: bool = False,
    count_found: Callable[[Pixels], int] | None = None,
    hashed_samples: Sequence[Images] = (),
) -> str | None:
    """Return a clause that says how real and generated faces differ in their framing, or None if they can be compared.

    Args:
        views: the real images, in each framing in which they are compared. One that fits is enough.
        generated: the generated images, or their framing.
        is_training_data: the generator learned from the real images in this framing, so its copies would have that
            framing too. A difference then counts only if it clearly draws its faces elsewhere, as an adapted one may.
        count_found: says how many of some altered real images the caller's comparison recognises. Without it, the
            limit is `DISTANCE_MAX`.
        hashed_samples: what `sample_by_hash` gives for each view. With these, real images from a second source are
            noticed more reliably.
    """
    drawn = generated if isinstance(generated, MeasuredFraming) else measure_framing(generated)
    if is_training_data and not (drawn and drawn.is_clear):
        return None
    differences = []
    for sample, hashed in zip_longest(map(sample_of, views), hashed_samples):
        real = measure_framing(sample)
        if is_training_data and real and drawn:
            real = replace(real, spread=drawn.spread, share=drawn.share)
        if hashed is None or is_training_data or real is None or drawn is None:
            difference = _difference(sample, real, drawn, count_found)
        else:
            # Misfits are a better measure of the real images than `share`, which also counts faces in profile.
            real = replace(real, share=max(real.share, drawn.share))
            difference = _difference(sample, real, drawn, count_found) or _mixture(hashed, drawn)
        if difference is None:
            return None
        differences.append(difference)
    return next(iter(differences), None)


def _difference(
    sample: list[Pixels],
    real: MeasuredFraming | None,
    generated: MeasuredFraming | None,
    count_found: Callable[[Pixels], int] | None,
) -> str | None:
    if real is None or generated is None:
        which = "generated" if real else "real" if generated else "real or generated"
        return f"no face was found in a consistent position in the {which} images"
    change = Reframing.between(real, generated)
    if count_found is None:
        if change.distance > DISTANCE_MAX:
            return _describe(change)
    elif change.distance > _HARMLESS_DISTANCE:
        found = count_found(change.apply(sample))
        if found < _FOUND_IN_TRIAL_MIN * len(sample):
            return _describe(change)
    worse, better = sorted((real, generated), key=lambda framing: framing.share)
    error = _standard_error((worse.share, worse.images), (better.share, better.images))
    is_loose = worse.spread > 2 * _PLACE_DEVIATION  # the template misses many faces of such a set
    if not is_loose and better.share - worse.share > (1 - FOUND_MIN) / 2 + 2 * error:
        return _describe_mixture(1 - worse.share, "real" if worse is real else "generated")
    return None


def _mixture(images: Images, generated: MeasuredFraming) -> str | None:
    """Return a clause if the real images have many misfits, and clearly more than the generated ones."""
    real = measure_framing(images)
    if real and real.misfits.total <= _MISFITS_HARMLESS:
        return None
    if len(images) > SAMPLE_IMAGES:
        real = measure_framing(images, LARGE_SAMPLE_IMAGES)
    if real is None:
        return "no face was found in a consistent position in the real images"
    for share, limit, generated_share in (
        (real.misfits.reframed, _MISFITS_MAX, generated.misfits.reframed),
        (real.misfits.total, real.misfits.total_max, generated.misfits.total),
    ):
        error = _standard_error((share, real.images), (generated_share, generated.images))
        if share >= limit and share - generated_share > 2.5 * error:
            return _describe_mixture(share, "real")
    return None


def _standard_error(*samples: tuple[float, int]) -> float:
    """Return the standard error of the difference between shares, each given with the size of its sample."""
    return math.sqrt(sum(max(share * (1 - share), 0.03) / images for share, images in samples))


def _describe_mixture(share: float, which: str) -> str:
    return f"about {share:.0%} of the {which} images are framed differently from the others"


def share_without_close_up(images: Images) -> float | None:
    """Return the share of the images that no face fills, or None if it is as small as in a set of face crops.

    This is for a network that accepts any crop from an aligned one to the face alone, but not a whole photograph.
    """
    scores = np.stack([face_scores(image) for image in sample_of(images)])
    x, y, growth = places().T
    best = scores[:, (growth > -0.25) & (np.abs(x - 0.5) < 0.16) & (np.abs(y - 0.58) < 0.17)].max(axis=1)
    missing, count = int(((best < _FACE_SCORE_MIN) | _is_elsewhere(scores, best)).sum()), len(scores)
    is_chance = missing < count and missing <= 0.15 * count + 0.7 * math.sqrt(count)
    return None if is_chance else missing / count


def _is_elsewhere(scores: Array, best: Array) -> Array:
    """Return for each image whether another place looks clearly more like a face than that with the score `best`."""
    return np.asarray(scores.max(axis=1) - best > 0.08)


def _share_beyond(difference: float, doubt: float) -> float:
    return 1 - doubt / difference if difference > doubt else 0


def _describe(change: Reframing) -> str:
    growth = math.log(change.zoom)
    if change.scatter > max(abs(change.shift), abs(growth) / 2):
        return "the faces in one set are aligned much less precisely than those in the other"
    if abs(growth) < abs(change.shift):
        return (
            f"the real faces are offset from the generated ones by about {abs(change.shift):.0%} of the "
            "image width"
        )
    return f"the real faces are about {1 / change.zoom:.0%} of the size of the generated ones"
