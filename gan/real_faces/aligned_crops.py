"""Load data sets of aligned faces, and check whether a data set is aligned.

In an aligned image, the eyes and the mouth are at the fixed positions that the face anonymiser and the
built-in generator expect.
"""

import math
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.detection.whole_image_as_face import CELEBA_SIZE, aligned_placement, fits_framing

from .datasets import IMAGE_SUFFIXES, FaceSet, Pixels, open_dataset, remember_real
from .decode_image import fit
from .identities import PeopleRule
from .ingest_statistics import IngestStatistics
from .list_files import list_files
from .person_folders import check_folders_are_people
from .reading_rules import LATEST_RULES, ReadingRules

SAMPLE_IMAGES: Final = 100
"""Number of images that are sampled to decide whether a data set consists of aligned faces."""
RESOLUTION_MIN: Final = 32
"""The smallest image side, in pixels, at which the eyes and the mouth can be located to check the alignment."""


def open_aligned_crops(path: Path, rules: ReadingRules = LATEST_RULES) -> FaceSet:
    """Decode a folder or zip archive of aligned faces into the anonymizer's crops of 64x64 pixels.

    CelebA's images of 178 x 218 pixels are cut exactly as `facechain anonymize --aligned` cuts them.

    Raises:
        DatasetError: the path is missing, has no image, or images cannot be decoded.
    """
    return remember_real(open_dataset(path, resolution=SIDE, cut=_cut, rules=rules, as_real=True))


def open_people(path: Path, *, folders_are_people: bool = False) -> FaceSet:
    """Load a data set of aligned faces, and check that it identifies each person reliably enough to count people.

    A k-anonymous release, for example, relies on that count.

    Raises:
        DatasetError: the images cannot be read, or people are named after folders that do not seem to be one
            per person.
    """
    faces = open_aligned_crops(path)
    if folders_are_people:
        faces = faces.named_by(PeopleRule.TABLES_OR_FOLDERS)
    check_folders_are_people(faces)
    return faces


def is_aligned(faces: FaceSet) -> bool | None:
    """Return whether most images have the eyes and mouth where the built-in generator draws them.

    No face detector is needed. The result is None if the images are too small to tell. The central square of
    CelebA's images of 178 x 218 pixels is close enough to count as aligned.
    """
    if faces.resolution < RESOLUTION_MIN:
        return None
    sample = faces.images[:: math.ceil(len(faces) / SAMPLE_IMAGES)]
    return 2 * sum(fits_framing(fit(Image.fromarray(image), SIDE)) for image in sample) >= len(sample)


def are_crops(path: Path | None) -> bool:
    """Return whether a data set was written by `facechain crop`, judging by the labels of its first images."""
    from facechain.media.marks.origin_label import OriginLabel, read_origin_label

    if path is None:
        return False
    with suppress(OSError, DatasetError):
        files = list_files(path, IngestStatistics(), LATEST_RULES)
        images = (file for file in files if Path(file.path).suffix.lower() in IMAGE_SUFFIXES)
        labels = {read_origin_label(file.read()) for file in islice(images, SAMPLE_IMAGES)}
        return labels == {OriginLabel.REAL_FACES}
    return False


def _cut(image: Image.Image, resolution: int | None) -> Pixels:
    if image.size != CELEBA_SIZE:
        return fit(image, resolution)
    return aligned_placement(*image.size).cut(fit(image, None), SIDE)
