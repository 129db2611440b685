"""Chooses and aligns as few faces of FairFace as the benchmark needs, and replaces them."""

from dataclasses import dataclass
from itertools import islice

import numpy as np

from facechain.gan.real_faces.fairface import (
    LabelledImage,
    fills_image,
    find_landmarks,
    read_fairface,
)
from facechain.gan.research.anonymizer_training.training_data import VALIDATION_SHARE
from facechain.media.anonymization.replacement import Action, Treatment, apply_treatments
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.detection import Face

from .photographs import decode, open_detector

CHILD_YEARS = 10
"""A child is younger than this."""
STEP = round(1 / VALIDATION_SHARE)


@dataclass(frozen=True, slots=True, kw_only=True)
class AlignedFace:
    image: LabelledImage
    placement: Placement

    def pixels(self):
        return decode(self.image.data)

    def crop(self, pixels=None):
        """Return the aligned crop of the original image, or of a changed copy of it."""
        return self.placement.cut(self.pixels() if pixels is None else pixels, SIDE)

    def replaced(self, painter, rng):
        """Return the image with a new face, or None if the face was covered instead.

        The detector does not check the result, so a flawed face counts against the model.
        """
        pixels = self.pixels()
        face = Face(box=(0, 0, pixels.shape[1], len(pixels)), placement=self.placement)
        covered, *_ = apply_treatments(
            pixels, [Treatment(target=face, action=Action.REPLACE)], painter, steer=True, rng=rng
        )
        return pixels if covered[0].is_replaced else None


def aligned_faces(options, part):
    """Yield the faces of the folder `part` that training would keep, in the same order. Each is aligned on demand."""
    network, images = open_detector(options.detector).network, read_fairface(options.fairface, part)
    if images is None:
        raise SystemExit(f"{options.fairface} has no table of FairFace's labels.")
    for image in images:
        pixels = image.pixels()
        if detection := find_landmarks(pixels, network):
            placement = Placement.fit(detection[0])
            if fills_image(placement, pixels):
                yield AlignedFace(image=image, placement=placement)


def unseen_faces(options, count):
    """Return the first faces of `val`, or with `--validation` of the part of `train` that training sets aside."""
    if options.validation:
        return list(islice(aligned_faces(options, "train"), STEP - 1, STEP * count, STEP))
    return list(islice(aligned_faces(options, "val"), count))


def training_faces(options, count):
    """Return faces of `train` outside its validation part, a quarter of them children."""
    children, others = [], []
    wanted = ((others, count - count // 4), (children, count // 4))
    for index, face in enumerate(aligned_faces(options, "train")):
        group, size = wanted[face.image.first_age < CHILD_YEARS]
        if index % STEP != STEP - 1 and len(group) < size:
            group.append(face)
        if len(children) + len(others) == count:
            break
    return children + others


def labels(faces, name):
    return np.array([getattr(face.image, name) for face in faces])


def to_plain(faces):
    """Return the faces as built-in types, which stay readable in the cache when a class is moved or changed."""
    fields = ("name", "data", "first_age", "male", "race")
    return [
        ({name: getattr(face.image, name) for name in fields}, face.placement.origin, face.placement.step)
        for face in faces
    ]


def from_plain(rows):
    return [
        AlignedFace(image=LabelledImage(**image), placement=Placement(origin=origin, step=step))
        for image, origin, step in rows
    ]
