"""Read a data set of aligned face crops in the framing of the anonymizer."""

from __future__ import annotations

from pathlib import Path

from PIL import Image

from ...media.anonymization.detection.aligned_crops import CELEBA_SIZE, aligned_placement
from ...media.anonymization.face_crop import SIDE
from .datasets import FaceSet, Pixels, open_dataset
from .decode_image import fit
from .identities import PeopleRule
from .person_folders import check_folders_are_people


def open_aligned_crops(path: Path) -> FaceSet:
    """Decode a folder or zip archive of aligned faces into the anonymizer's crops of 64x64 pixels.

    CelebA's images of 178 x 218 pixels are cut exactly as `facechain anonymize --aligned` cuts them.

    Raises:
        DatasetError: the path is missing, has no image, or images cannot be decoded.
    """
    return open_dataset(path, resolution=SIDE, cut=_cut)


def open_people(path: Path, *, folders_are_people: bool = False) -> FaceSet:
    """Decode aligned faces for a release that counts people, such as a k-anonymous set.

    Raises:
        DatasetError: the images cannot be read, or their people are folders that do not seem to be one per person.
    """
    faces = open_aligned_crops(path)
    if folders_are_people:
        faces = faces.named_by(PeopleRule.TABLES_OR_FOLDERS)
    check_folders_are_people(faces)
    return faces


def _cut(image: Image.Image, resolution: int | None) -> Pixels:
    if image.size != CELEBA_SIZE:
        return fit(image, resolution)
    return aligned_placement(*image.size).cut(fit(image, None), SIDE)
