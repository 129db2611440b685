"""Anonymises one image in memory: decodes the file, replaces its faces and encodes it again without metadata."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.media.anonymization.conversion.output_options import OutputOptions, Size, scaled_findings
from facechain.media.faces.alignment import Array, Box, clipped
from facechain.media.faces.credit_and_panorama_metadata import Projection
from facechain.media.faces.detection import AlignedCrop, Detector, Face, FaceSearch, Findings
from facechain.media.faces.detection.panorama import find_sphere, search_panorama
from facechain.media.formats.identification import GIF
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.full_depth_frame import OPAQUE, flatten
from facechain.media.privacy.known_images import KnownImages
from facechain.system.errors import ConfigError

from .face_covers import Cover
from .painter import FacePainter, shipped_painter
from .remember_photographs import photograph_rows
from .replacement import Action, CoveredFace, Treatment, apply_treatments
from .strip_metadata import BareImage, read_bare

if TYPE_CHECKING:
    from facechain.media.anonymization.stand_ins.portraits import StandIns

CREDIT_LOST: Final = "The credit cannot be kept in a GIF."
SEEDS: Final = 2**53
"""The seed of a new face is below this number, so that JSON and JavaScript represent it exactly."""


@short_repr("width", "height", "faces", "suggestions", "warnings")
@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizedImage:
    """The result of `anonymize_image`: an image whose faces are replaced and whose metadata is removed."""

    data: bytes
    """The new file's bytes, by default in the original's format."""
    width: int
    height: int
    faces: tuple[CoveredFace, ...]
    """The faces that were replaced or covered. An empty tuple does not prove that the image has no face."""
    notes: tuple[str, ...]
    """Messages for the user about properties that were lost, such as a colour profile."""
    treatments: tuple[Treatment, ...] = ()
    """What was requested for each face or rectangle. Passing these to `treat_image` gives the same result again."""
    outcomes: tuple[CoveredFace | None, ...] = ()
    """For each of the `treatments`, how its face or rectangle was replaced or covered; None if it was left as it is."""
    suggestions: tuple[Face, ...] = ()
    """Detections that were too doubtful to be treated. Some may be real faces, so do not publish their places."""
    warnings: tuple[str, ...] = ()
    """Sentences that say why a real face may remain, such as a crop whose framing does not fit."""


def anonymize_image(
    data: bytes,
    detector: Detector,
    *,
    steer: bool = True,
    painter: FacePainter | None = None,
    stand_ins: StandIns | None = None,
    rng: np.random.Generator | None = None,
    cover: Cover = Cover.FILL,
    replace: bool = True,
    keep_credit: bool = False,
    max_size: int | None = None,
    file_format: str | None = None,
    quality: int | None = None,
) -> AnonymizedImage:
    """Replace every face in an image with a synthetic one, or cover it.

    With the detector from `open_detector`, each new face is checked for shape, skin colour and sharpness. A
    face that fails the check or cannot be aligned is covered instead, and its `fill_reason` in the result
    says why. The original is remembered as real and the result as private, so that neither is published by mistake.

    Args:
        data: the bytes of an image file.
        detector: finds the faces. Get one from `open_detector`, or pass `ALIGNED` for an aligned face crop.
        steer: give each new face the pose, lighting, skin tone and a few other attributes of the real one.
        painter: the model that draws the new faces; by default the built-in one.
        stand_ins: generated portraits, from `open_stand_ins`. A random one replaces each face wider than 105 pixels.
        rng: a random number generator, for repeatable results. By default, every call draws new faces.
        cover: how to cover a face that is not replaced: `"fill"` (a grey oval), `"blur"` or `"mosaic"`.
        replace: if False, every face is covered.
        keep_credit: keep the author, credit, copyright and resolution from the file's metadata.
        max_size: reduce the result to at most this many pixels on its longer side. Faces are detected before
            the image is reduced.
        file_format: `"jpeg"`, `"png"`, `"webp"` or `"avif"`; by default the format of `data`.
        quality: the quality for a lossy format, from 1 to 100. The default is 92.

    Raises:
        ImageRejected: `data` is not an image, is damaged, exceeds a limit, or has several frames or pages.
        ConfigError: `data` is itself one of the portraits in `stand_ins`.
    """
    done = replace_faces(
        data,
        detector,
        OutputOptions(max_size=max_size, file_format=file_format, quality=quality),
        steer=steer,
        painter=painter,
        stand_ins=stand_ins,
        rng=rng,
        cover=cover,
        replace=replace,
        keep_credit=keep_credit,
    )
    if done.faces:
        KnownImages().add(photograph_rows(data, done.data))
    return done


def replace_faces(
    data: bytes,
    detector: Detector,
    output: OutputOptions,
    *,
    steer: bool,
    painter: FacePainter | None,
    stand_ins: StandIns | None,
    cover: Cover,
    replace: bool,
    keep_credit: bool,
    rng: np.random.Generator | None = None,
) -> AnonymizedImage:
    """Do what `anonymize_image` does without writing any file, as a worker on another machine must."""
    if stand_ins is not None and sha256(data) in stand_ins.file_hashes:
        raise ConfigError(
            "this photograph is also one of the stand-ins, so its face could be replaced with itself",
            advice="use only generated portraits as stand-ins",
        )
    full, rng = read_bare(data), rng or np.random.default_rng()
    image = output.applied(full)
    found, action = find_faces(full, detector, image.size), Action.REPLACE if replace else Action(cover)
    treatments = [
        Treatment(target=face, action=action, seed=int(rng.integers(SEEDS))) for face in found.faces
    ]
    done = treat_image(
        image,
        treatments,
        detector=detector,
        cover=cover,
        keep_credit=keep_credit,
        steer=steer,
        painter=painter,
        stand_ins=stand_ins,
    )
    return dataclasses.replace(done, suggestions=found.suggestions, warnings=found.warnings)


def treat_image(
    image: BareImage,
    treatments: Sequence[Treatment],
    *,
    detector: Detector | None = None,
    cover: Cover = Cover.FILL,
    keep_credit: bool = False,
    steer: bool = True,
    painter: FacePainter | None = None,
    stand_ins: StandIns | None = None,
    rng: np.random.Generator | None = None,
) -> AnonymizedImage:
    """Replace, cover or keep the given faces and rectangles of an image, and encode the result.

    `image` stays unchanged. No face is searched for: `detector` only checks the new faces. The other
    arguments are those of `anonymize_image`.
    """
    image = dataclasses.replace(image, rgb=image.rgb.copy())
    outcomes, kept = apply_treatments(
        image.rgb,
        treatments,
        painter or shipped_painter(),
        steer=steer,
        rng=rng or np.random.default_rng(),
        network=detector.network if isinstance(detector, FaceSearch) and detector.checks_results else None,
        stand_ins=stand_ins,
        cover=Cover(cover),
    )
    if image.alpha is not None:
        image = dataclasses.replace(image, alpha=np.where(kept == 0, np.uint8(OPAQUE), image.alpha))
    height, width = kept.shape
    return AnonymizedImage(
        data=image.encode(keep_credit=keep_credit, label=label_for(outcomes)),
        width=width,
        height=height,
        faces=tuple(sorted(filter(None, outcomes), key=lambda face: face.box)),
        notes=image.notes + ((CREDIT_LOST,) if keep_credit and image.format is GIF else ()),
        treatments=tuple(treatments),
        outcomes=outcomes,
    )


def label_for(outcomes: Iterable[CoveredFace | None]) -> OriginLabel | None:
    """Return the label of a result, or None if nothing in it was hidden."""
    if not (hidden := list(filter(None, outcomes))):
        return None
    return (
        OriginLabel.REPLACED_FACES if any(face.is_replaced for face in hidden) else OriginLabel.COVERED_FACES
    )


def find_faces(image: BareImage, detector: Detector, size: Size | None = None) -> Findings:
    """Return the faces in an image, and the doubtful detections that a person should look at.

    A face can be drawn with transparency alone. An image with an alpha channel is therefore also searched as
    it appears on a white and on a black background. A panorama is also searched as a viewer shows it.
    With `size`, the places are those in a copy of that size.
    """
    found = _search(image.rgb, detector, image.projection)
    if image.alpha is not None:
        on_white = flatten(np.dstack((image.rgb, image.alpha)))
        for shown in (on_white, on_white - (OPAQUE - image.alpha[..., None])):
            found = found.merged(_search(shown, detector, image.projection))
    return scaled_findings(found, image.size, size or image.size)


def face_in_box(image: BareImage, box: Box, detector: Detector) -> Face:
    """Return the face that a person has marked with `box`. It can be replaced only if `detector` can align it."""
    box = clipped(box, image.rgb)
    return (
        detector.find_in_box(image.rgb, box)
        if isinstance(detector, FaceSearch)
        else Face(box=box, placement=None)
    )


def _search(rgb: Array, detector: Detector, projection: Projection | None) -> Findings:
    if not isinstance(detector, FaceSearch | AlignedCrop):
        return Findings(faces=tuple(detector.find(rgb)))
    found = detector.search(rgb)
    if isinstance(detector, FaceSearch) and getattr(detector.find, "__func__", None) is not FaceSearch.find:
        # A subclass's `find` decides what is hidden. The search only adds its suggestions.
        found = Findings(faces=tuple(detector.find(rgb))).merged(dataclasses.replace(found, faces=()))
    if isinstance(detector, FaceSearch) and (sphere := find_sphere(rgb, projection)):
        return search_panorama(rgb, sphere, detector, found)
    return found
