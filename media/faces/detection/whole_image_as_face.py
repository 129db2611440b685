"""Treats an image as one aligned face crop, without a face detector."""

from collections.abc import Sequence
from typing import Final

from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.pixels.limits import ImageRejected

from .crop_alignment_check import fits_framing
from .detector_interface import Detector, Face, Findings

CELEBA_SIZE: Final = (178, 218)
CELEBA_CROP: Final = (15, 35, 148)
"""The square (left, top, side) that is cut out as the face from a 178 x 218 image of the CelebA data set."""

FRAMING_WARNING: Final = "The crop does not seem to have CelebA's framing, so parts of the real face may remain. Use the face detector for it."


class AlignedCrop:
    """A `Detector` that treats each whole image as one face, cropped like those of the CelebA data set."""

    name = "none (aligned crops)"

    def find(self, image: Array) -> Sequence[Face]:
        """Return the image as one face. Raise ImageRejected unless it is square or has CelebA's size, 178 x 218."""
        height, width = image.shape[:2]
        if width != height and (width, height) != CELEBA_SIZE:
            raise ImageRejected(
                "image-size",
                expected="an aligned face crop, square or of 178 x 218 pixels",
                got=f"{width} x {height}; use a detector for photographs",
            )
        return [Face(box=(0, 0, width, height), placement=aligned_placement(width, height))]

    def search(self, image: Array) -> Findings:
        """Return the image as one face, with a warning if its eyes and mouth are not where CelebA's crops have them."""
        faces = tuple(self.find(image))
        fits = fits_framing(aligned_placement(*image.shape[1::-1]).cut(image, SIDE))
        return Findings(faces=faces, warnings=() if fits else (FRAMING_WARNING,))


def aligned_placement(width: int, height: int) -> Placement:
    """Return where to cut the 64 x 64 face crop from an aligned face image that is square or 178 x 218 (CelebA)."""
    left, top, side = (0, 0, width) if width == height else CELEBA_CROP
    step = side / SIDE
    return Placement(origin=complex(left, top) + (step - 1) / 2 * (1 + 1j), step=step)


ALIGNED: Final[Detector] = AlignedCrop()
"""Pass this as the detector when each image is already an aligned face crop."""
