"""Chooses the good photographs of a data set, labels them, and keeps the result in the run folder.

Sharpness and a detector's confidence are lower for dark skin and for children. So photographs compete only with those
of the same skin tone, age group and glasses, and each such group keeps the same share.
"""

import io
import zipfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.base.errors import CheckpointError, DatasetError
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.generators.training_framing import LABELS_FILE as LABELS_FILE  # noqa: PLC0414 - a part of the labels' format
from facechain.gan.models.generators.training_framing import crop_of_labels
from facechain.gan.models.portrait_code import SIDE, YAW_UNIT
from facechain.gan.real_faces.datasets import FaceSet, Pixels
from facechain.gan.real_faces.face_framing import (
    FACE_CENTRE,
    FAIRFACE_CENTRE,
    FAIRFACE_CROP_WIDTH,
    SquareCrop,
    framed_like_portraits,
)
from facechain.gan.real_faces.fairface import LabelledImage, Network
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import AGE, GLASSES, MALE, SMILE, YAW, Floats
from facechain.media.faces.crop_geometry_and_attributes import SIDE as CROP_SIDE
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

from .measurements import SKIN_LIGHTNESS, Measurements, measure_faces

FORMAT: Final = "facechain-portrait-labels-1"
KEPT_SHARE: Final = 0.5
"""The share of each group of photographs that is kept, if the data set is large."""
LARGE_FACES: Final = 10_000
"""A data set keeps more than `KEPT_SHARE` of its usable photographs, as far as needed to have this many."""
FACES_MIN: Final = 8
YAW_MAX: Final = 4.0
"""The largest turn of a head that is kept, in the probe's units, of which a profile has about 10."""
PROBE_SHARE: Final = 0.35
"""The weight of the probe's estimate beside a published label for age or sex. It makes coarse labels gradual."""
_STEP: Final = FAIRFACE_CROP_WIDTH / CROP_SIDE
TIGHT_FRAMING: Final = Placement(origin=FAIRFACE_CENTRE - _STEP * FACE_CENTRE, step=_STEP)
"""Where the aligned crop of a typical face lies in an image of FairFace, in shares of the image's side."""
FRAMING_TOLERANCE: Final = 0.06
"""A data set is cut to the tight framing if its images differ from that by more than this share of their side."""
_EMBEDDED_AT_ONCE: Final = 256
_FACE_MIDDLE: Final = 31.5 + 43j


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitLabels:
    """The labels of the N photographs that were chosen from a data set. They describe real people, and are private."""

    digest: str
    """The digest of the whole data set."""
    names: NDArray[np.str_]
    framing: NDArray[np.complex128]
    """Origin and step of a portrait's pixels within the data set's images, in shares of their side."""
    attributes: Floats
    """The columns of `ATTRIBUTES` (N, 6). Values lie between those that can be requested, too."""
    geometry: Floats
    """Six numbers (N, 6): the side of the light, the face's offset to the right and its roll, which change their
    sign in a mirror, and then its pitch, its offset downwards and its size."""
    embeddings: Floats
    """dlib's embedding of each face (N, 128)."""
    is_cut_from_files: bool = True
    """False for a run that shrank each photograph to 128 pixels before it cut out the face."""

    @property
    def crop(self) -> SquareCrop:
        return crop_of_labels(*self.framing)

    def portraits(self, faces: FaceSet) -> FaceSet:
        """Return the chosen photographs of `faces`, in the tight framing and at the generator's resolution."""
        chosen = faces.subset(np.isin(faces.names, self.names))
        if self.is_cut_from_files and faces.path is not None:
            return framed_like_portraits(faces.path, chosen, self.crop)
        return replace(chosen, images=_framed(chosen.images, self.framing))

    def rows_of(self, faces: FaceSet) -> NDArray[np.int64]:
        """Return the row of each of `faces`, which must be among the chosen ones."""
        rows = {name: row for row, name in enumerate(self.names.tolist())}
        return np.array([rows[name] for name in faces.names], dtype=np.int64)

    def save(self, run: Path) -> None:
        buffer = io.BytesIO()
        np.savez(buffer, format=FORMAT, **{field.name: getattr(self, field.name) for field in fields(self)})
        make_folders((run / LABELS_FILE).parent, mode=0o700)
        write_file(run / LABELS_FILE, buffer.getvalue())


def read_labels(run: Path) -> PortraitLabels | None:
    """Return the labels that a run folder keeps, or None if it has none.

    Raises:
        CheckpointError: their file is damaged.
    """
    path = run / LABELS_FILE
    if not path.exists():
        return None
    try:
        with path.open("rb") as opened, np.load(opened, allow_pickle=False) as file:
            if file["format"] != FORMAT:
                raise ValueError(f"its format is not {FORMAT}")
            found = {**file, "is_cut_from_files": bool(file.get("is_cut_from_files"))}
            stored = {field.name: found[field.name] for field in fields(PortraitLabels)}
    except (OSError, EOFError, KeyError, ValueError, zipfile.BadZipFile) as error:
        raise CheckpointError(
            f"cannot read the labels {path}: {error}", advice="delete the file; training will create it again"
        ) from error
    stored["digest"] = str(stored["digest"])
    return PortraitLabels(**stored)


def label_portraits(
    faces: FaceSet,
    published: Sequence[LabelledImage] | None,
    detector: Network,
    recognizer: FaceEmbedding,
    on_images: Callable[[int], object] = lambda _: None,
) -> PortraitLabels:
    """Choose and label the good photographs of `faces`. `published` has FairFace's labels for each, if there are any.

    Raises:
        DatasetError: too few photographs are usable.
    """
    measured = measure_faces(faces.images, detector, on_images)
    attributes = attributes_of(measured, published)
    chosen = choose_photographs(measured, attributes, max(KEPT_SHARE, LARGE_FACES / len(faces)))
    if chosen.sum() < FACES_MIN:
        raise DatasetError(
            f"only {chosen.sum()} of the {len(faces):,} images in {faces.source} are well-lit colour "
            f"close-ups of a roughly frontal face, but at least {FACES_MIN} are needed",
            advice="train on FairFace with padding 0.25, or on the output of `facechain crop`",
        )
    framing, rows, embeddings = _framing(measured.placement[chosen]), np.flatnonzero(chosen), []
    for start in range(0, len(rows), _EMBEDDED_AT_ONCE):
        part = faces.images[rows[start : start + _EMBEDDED_AT_ONCE]]
        embeddings.append(recognizer.embed(_framed(part, framing)))
        on_images(len(part))
    return PortraitLabels(
        digest=faces.digest,
        names=np.array(faces.names)[chosen],
        framing=framing,
        attributes=attributes[chosen],
        geometry=_geometry(measured.values[chosen], measured.placement[chosen]),
        embeddings=np.concatenate(embeddings),
    )


def attributes_of(measured: Measurements, published: Sequence[LabelledImage] | None) -> Floats:
    """Return the attributes (N, 6) of measured faces, in the columns and units of `ATTRIBUTES`."""
    values = measured.values
    age_and_sex = values[:, [AGE, MALE]]
    if published is not None:
        labels = np.array([(image.older, image.male) for image in published])
        age_and_sex = labels + PROBE_SHARE * (age_and_sex - labels)
    darkest, step = SKIN_LIGHTNESS
    columns = (
        (2 * age_and_sex[:, 0] + 3).clip(0, 6),
        age_and_sex[:, 1],
        (measured.lightness - darkest) / step,
        values[:, YAW] / YAW_UNIT,
        values[:, SMILE],
        values[:, GLASSES],
    )
    return np.column_stack(columns).astype(np.float32)


def choose_photographs(measured: Measurements, attributes: Floats, share: float) -> NDArray[np.bool_]:
    """Return which photographs are good for training: roughly frontal, lit, in colour, and the best `share` of their group."""
    found = measured.confidence > 0
    usable = found & (np.abs(measured.values[:, YAW]) < YAW_MAX) & (measured.highlights > 110)
    usable &= (measured.colour > 0.1) & (measured.colour < 0.65) & (np.abs(measured.lightness - 50) < 34)
    kinds = np.rint(attributes[:, [0, 2, 5]].clip(0, (6, 4, 1)))
    groups, chosen = np.unique(kinds, axis=0, return_inverse=True)[1].ravel(), np.zeros_like(found)
    for group in np.unique(groups):
        rows = np.flatnonzero(usable & (groups == group))
        merits = (measured.sharpness, measured.confidence, measured.highlights)
        score = np.dot((2, 2, 1), [merit[rows].argsort(stable=True).argsort(stable=True) for merit in merits])
        chosen[rows[np.argsort(-score, stable=True)[: round(share * (found & (groups == group)).sum())]]] = (
            True
        )
    return chosen


def _framing(placements: NDArray[np.complex128]) -> NDArray[np.complex128]:
    """Return the `PortraitLabels.framing` that gives the typical face of a data set the tight framing."""
    origin, step = np.median(placements.real, axis=0) + 1j * np.median(placements.imag, axis=0)
    side = abs(step) / abs(TIGHT_FRAMING.step)
    corner = origin - side * TIGHT_FRAMING.origin
    if max(abs(corner), abs(side - 1)) < FRAMING_TOLERANCE:
        corner, side = 0, 1
    return np.array([corner, side / SIDE], dtype=np.complex128)


def _framed(images: Pixels, framing: NDArray[np.complex128]) -> Pixels:
    crop = crop_of_labels(*framing)
    return images if crop.is_whole else np.stack([crop.cut(Image.fromarray(image), SIDE) for image in images])


def _geometry(values: Floats, placements: NDArray[np.complex128]) -> Floats:
    middle, step = placements @ (1, _FACE_MIDDLE), placements[:, 1]
    columns = (values[:, 2], middle.real, np.angle(step), values[:, 1], middle.imag, np.log(np.abs(step)))
    geometry: NDArray[np.floating] = np.column_stack(columns)
    return np.asarray(geometry - np.median(geometry, axis=0), dtype=np.float32)
