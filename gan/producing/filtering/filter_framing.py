"""Tests the premise of a release filter: that it sees the real faces framed like the images that it checks.

If the framings differ, some real faces are moved to the framing of the generated ones and shown to the filter. So each
filter decides for itself how much matters, at its own threshold. If only one of the sets has a plain background,
a mask or a border, the real faces also get the surroundings of the generated ones.
"""

from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.consensus.audit.privacy_claims import FilterReference
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.decode_image import fit
from facechain.gan.real_faces.framing_check import FOUND_MIN, Images, Reframing, framing_difference, sample_of

from .combined_filter import CombinedFilter
from .recognizer_filter import RecognizerFilter
from .release_filter import ReferenceFilter

ADVICE: Final = (
    "Use real faces that are cropped like the generated ones, ideally the files that the model was trained "
    "on. `facechain crop PHOTOS --out FACES` crops photographs to suit celeba-32, portraits and any run "
    "trained on its output"
)
RECOGNIZER_ADVICE: Final = "With --recognizer, the framing does not matter"
PLAIN_LEVELS: Final = 4
"""A pixel is plain if at least half of a set's images are within this many levels of one colour there."""
PLAIN_IMAGES_MIN: Final = 8
"""Fewer images agree in many pixels by chance."""
PLAIN_SHARES: Final = (0.02, 0.9)
"""The range of the plain pixels' share. Fewer change nothing, and more mean that the images themselves are all alike."""


def check_framing(
    release_filter: ReferenceFilter | RecognizerFilter | CombinedFilter, generated: Images
) -> None:
    """Set the filter's `framing_warning` if it could miss copies among images that are framed like `generated`."""
    if not len(generated):  # unreadable images are reported when they are checked
        return
    if isinstance(release_filter, CombinedFilter):
        for part in release_filter.parts:
            check_framing(part, generated)
        return
    is_recognizer = isinstance(release_filter, RecognizerFilter)
    if isinstance(release_filter, RecognizerFilter) and _finds_faces(release_filter, generated):
        return

    if (difference := _difference(release_filter, generated)) is not None:
        cause = "many images have no detectable face and can only be compared by their pixels, and "
        release_filter.framing_warning = (
            f"the comparison is unreliable, and copies of real faces may pass: {cause if is_recognizer else ''}"
            f"{difference}. {ADVICE}" + ("" if is_recognizer else f". {RECOGNIZER_ADVICE}")
        )


def _difference(release_filter: ReferenceFilter | RecognizerFilter, generated: Images) -> str | None:
    """Return a clause that says why comparing pixels could miss copies, or None if it would find them."""
    is_training_data = release_filter.coverage.reference is FilterReference.ALL
    is_thorough = release_filter.hashed_samples and not is_training_data
    surroundings = _Surroundings(np.stack(release_filter.samples[0]), generated) if is_thorough else None

    def count_found(images: Pixels) -> int:
        images = surroundings.around(images) if surroundings else images
        if isinstance(release_filter, RecognizerFilter):
            return int(release_filter.finds_by_pixels(images).sum())
        # The trial moves faces more neatly than another method of cropping does, so `moved_copies` would flatter it.
        return int(release_filter.finds_in_place(images).sum())

    difference = framing_difference(
        release_filter.samples,
        generated,
        is_training_data=is_training_data,
        count_found=count_found,
        hashed_samples=release_filter.hashed_samples,
    )
    if difference is not None or surroundings is None or not surroundings.differ:
        return difference
    # Two methods of alignment can agree on average and still differ in each face, which no measurement here would show.
    realigned = Reframing(centre=0.5 + 0.5j, shift=0, zoom=1, scatter=0)
    if any(
        count_found(realigned.apply(sample)) >= FOUND_MIN * len(sample) for sample in release_filter.samples
    ):
        return None
    return (
        "only one of the two sets has a plain background, a mask or a border, so a copy is found only if its face "
        "is in exactly the same place"
    )


class _Surroundings:
    """The part of the generated images in which one set is plain, and the other is not or has another colour."""

    def __init__(self, real: Pixels, generated: Images) -> None:
        side = real.shape[1]
        self._generated = np.stack([fit(Image.fromarray(image), side) for image in sample_of(generated)])
        (real_colours, is_real_plain), (colours, is_plain) = map(_plain_pixels, (real, self._generated))
        is_shared = is_real_plain & is_plain & (np.abs(real_colours - colours).max(axis=2) <= PLAIN_LEVELS)
        self._region = (is_real_plain | is_plain) & ~is_shared
        self.differ = bool(PLAIN_SHARES[0] <= self._region.mean() <= PLAIN_SHARES[1])

    def around(self, faces: Pixels) -> Pixels:
        """Return `faces` with that part taken from the generated images."""
        if not self.differ:
            return faces
        generated = self._generated[np.arange(len(faces)) % len(self._generated)]
        return np.where(self._region[:, :, None], generated, faces)


def _plain_pixels(images: Pixels) -> tuple[NDArray[np.float64], NDArray[np.bool_]]:
    """Return the median colour of each pixel, and whether the pixel is plain."""
    colours = np.median(images, axis=0)
    has_colour = np.abs(images - colours).max(axis=3) <= PLAIN_LEVELS
    return colours, (has_colour.mean(axis=0) >= 1 / 2) & (len(images) >= PLAIN_IMAGES_MIN)


def _finds_faces(release_filter: RecognizerFilter, generated: Images) -> bool:
    """Return whether the recogniser can align nearly all faces of both sets by itself."""
    real = 1 - len(release_filter.without_face) / len(release_filter.names)
    found = sum(release_filter.reader.find(image) is not None for image in generated)
    return min(real, found / len(generated)) >= FOUND_MIN
