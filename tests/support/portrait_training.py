"""A small portrait generator, and images with a detector that training accepts as faces."""

from dataclasses import replace

import numpy as np

from facechain.gan.measuring.portraits.labels import TIGHT_FRAMING
from facechain.gan.models.presets import PORTRAITS
from facechain.media.faces.alignment import LANDMARKS
from support.faces import made_faces

SMALL_OPTIONS = ("generator.widths=[32,24,24,8,8]", "discriminator.widths=[4,4,24,24,8]", "batch=4")
SMALL = replace(
    PORTRAITS,
    generator=replace(PORTRAITS.generator, widths=(32, 24, 24, 8, 8)),
    discriminator=replace(PORTRAITS.discriminator, widths=(4, 4, 24, 24, 8)),
    batch=4,
    total_images=16,
)


def skin_coloured_faces(people):
    """Return one smooth pattern for each person, in the colours of lit skin."""
    faces = made_faces(people=people, per_person=1, side=128)
    return replace(faces, images=(0.15 * faces.images + (160, 115, 90)).astype(np.uint8))


def detector_for(placement=TIGHT_FRAMING):
    """Return a detector that finds a face at `placement`, which is in shares of the image's side."""
    points = placement.to_image(LANDMARKS) * 96 + 16 * (1 + 1j)
    row = [16, 16, 96, 96, *np.column_stack([points.real, points.imag]).ravel(), 0.93]
    return lambda _image: np.array([row], np.float32)
