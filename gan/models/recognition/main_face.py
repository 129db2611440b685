"""Find the largest face of an image, and the five landmarks by which a recogniser's input is aligned."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from facechain.gan.real_faces.datasets import Pixels
from facechain.media.faces.alignment import LANDMARKS, Array, Placement
from facechain.media.faces.detection.candidates import FaceCandidate
from facechain.media.faces.new_face_checks import Network

SEARCH_SIDES: Final = (96, 320)
"""The sizes at which the detector sees an image. The second, for small faces, is tried if the first shows none."""
SEARCH_MARGIN: Final = 16
"""Border in pixels around the image that the detector sees. Without it, a face that fills the image is missed."""
CONFIDENCE_MIN: Final = 0.6
VIEW_SIDE: Final = 96
VIEW_ZOOMS: Final = (1.1, 1.4)
"""The sizes, relative to an aligned crop, at which the detector looks at a face again to place its landmarks."""
_MIRRORED_ORDER: Final = [1, 0, 2, 4, 3]


def find_main_face(
    image: Pixels, detector: Network, sides: Sequence[int] = SEARCH_SIDES
) -> FaceCandidate | None:
    """Return the largest upright face of an RGB image, or None if the detector finds none at any of the `sides`."""
    for side in sides:
        if faces := faces_at_side(image, detector, side):
            return max(faces, key=lambda face: face.height * face.confidence)
    return None


def faces_at_side(image: Pixels, detector: Network, side: int) -> list[FaceCandidate]:
    """Return the upright faces that the detector finds when the image's longer side is scaled to `side`."""
    height, width = image.shape[:2]
    longer = max(height, width)
    view = Placement(origin=complex(width - longer, height - longer) / 2, step=1).enlarged(side / longer)
    border = ((SEARCH_MARGIN,), (SEARCH_MARGIN,), (0,))
    rows = detector(np.pad(view.cut(image, side), border))
    found = (FaceCandidate.of(row, view.padded(SEARCH_MARGIN)) for row in rows)
    return [face for face in found if face.confidence >= CONFIDENCE_MIN]


def precise_landmarks(image: Pixels, face: FaceCandidate, detector: Network) -> Array:
    """Return the eyes, the nose and the corners of the mouth of a detected face, as complex numbers (x + iy).

    One detection is off by several pixels, so this is the mean over several views, half of them mirrored.
    """
    crop, estimates, middle = face.placement(), [], (VIEW_SIDE - 1) / 2 * (1 + 1j)
    for zoom in VIEW_ZOOMS:
        step = crop.step / zoom
        view = Placement(origin=complex(crop.to_image(LANDMARKS).mean()) - step * middle, step=step)
        pixels = view.cut(image, VIEW_SIDE)
        for is_mirrored in (False, True):
            rows = detector(np.ascontiguousarray(pixels[:, ::-1]) if is_mirrored else pixels)
            seen = rows[:, 4:14:2] + 1j * rows[:, 5:14:2]
            if is_mirrored:
                seen = VIEW_SIDE - 1 - seen[:, _MIRRORED_ORDER].conj()
            estimates += [view.to_image(one) for one in seen if abs(one.mean() - middle) < VIEW_SIDE / 8]
    return np.asarray(np.mean(estimates or [face.landmarks()], axis=0))
