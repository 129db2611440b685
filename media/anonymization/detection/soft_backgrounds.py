"""Recognises the large, weak detections that a detector makes in an out-of-focus background.

Covering them would blot out a photograph that shows nobody. But a real face can be as weak and as soft, and leaving one
visible is worse. A detection therefore counts as background only if three signs agree: it has no fine detail, the
detector does not find it again, and the image has several such detections.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from itertools import islice
from typing import Final

import cv2
import numpy as np

from facechain.media.anonymization.alignment import Array, enclosing, within
from facechain.media.anonymization.crop_geometry_and_attributes import SIDE
from facechain.media.anonymization.new_face_checks import Network

from .candidates import CandidateIndex, FaceCandidate, box_corners
from .second_look import confidences_again

HEIGHT_MIN: Final = 96
"""A smaller detection, in pixels, is never taken for background. Its cover does little harm."""
SHARPNESS_MAX: Final = 0.35
"""A detection is soft if `sharpness` gives it less than this. A sharp face has about 0.5."""
FOUND_AGAIN: Final = 0.6
"""A detection may be a face if any second look at it reaches this confidence."""
PATCHES_MIN: Final = 3
"""An image has a soft background if this many separate detections look like one."""


def sharpness(crop: Array, part: tuple[slice, slice] = (slice(None), slice(None))) -> float:
    """Measure the fine detail in a `part` of an RGB crop of 64 x 64 pixels, relative to its coarse detail.

    The ratio does not depend on contrast, so a dark or pale face does not count as blurred.
    """
    grey = cv2.cvtColor(crop, cv2.COLOR_RGB2GRAY).astype(np.float32)
    soft, softer = (cv2.GaussianBlur(grey, (0, 0), sigma) for sigma in (1, 4))
    return float((grey - soft)[part].std() / ((soft - softer)[part].std() + 1e-3))


class SoftBackground:
    """Decides which unconfirmed detections of one image are only its background.

    `candidates` are all detections of the image. `fades_when_aligned` tells whether the detector loses one in crops that
    are aligned by its landmarks.
    """

    def __init__(
        self,
        network: Network,
        image: Array,
        candidates: Sequence[FaceCandidate],
        fades_when_aligned: Callable[[FaceCandidate], bool],
    ) -> None:
        self._network, self._image, self._candidates = network, image, candidates
        self._fades_when_aligned = fades_when_aligned

    def explains(self, candidate: FaceCandidate) -> bool:
        """Return whether a detection is a patch of the background, and need not be covered."""
        return self._is_patch(candidate) and self._has_several_patches

    @cached_property
    def _has_several_patches(self) -> bool:
        return len(list(islice(self._separate_patches(), PATCHES_MIN))) == PATCHES_MIN

    def _separate_patches(self) -> Iterator[FaceCandidate]:
        seen = CandidateIndex()
        for candidate in self._candidates:
            if not seen.explains(candidate):
                seen.add(candidate)
                if self._is_patch(candidate):
                    yield candidate

    def _is_patch(self, candidate: FaceCandidate) -> bool:
        if candidate.height < HEIGHT_MIN:
            return False
        area = within(self._image, enclosing(box_corners(candidate.row, candidate.view), self._image))
        if not area.size:
            return False
        if sharpness(cv2.resize(area, (SIDE, SIDE), interpolation=cv2.INTER_AREA)) >= SHARPNESS_MAX:
            return False
        again = confidences_again(
            self._network,
            self._image,
            centre=candidate.centre,
            height=candidate.height,
            direction=candidate.view.step,
        )
        return all(confidence < FOUND_AGAIN for confidence in again) and self._fades_when_aligned(candidate)
