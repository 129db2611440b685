"""Reads what an author says its images are: wholly or partly AI-generated, or anonymised photographs.

The author declares this in the statement that records the training of its model, and each batch of images
refers to that statement. Nodes do not check the claim when they validate blocks.
"""

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

REPLACED_FACES: Final = "photograph with replaced faces"
REPLACED_FACES_DETAIL: Final = ("content", REPLACED_FACES)
COVERED_FACES: Final = "photograph with covered faces"
COVERED_FACES_DETAIL: Final = ("faces", "covered")
"""Declares that the faces of anonymised photographs were only covered, so that nothing in them is generated.

The stage also has `REPLACED_FACES_DETAIL`.
"""
COMPOSITE_DETAIL: Final = ("source_type", "composite")
"""The (key, value) pair in a model's training statement that declares its images only partly AI-generated."""
STAND_INS: Final = "stand_ins"
"""Name of the field that says which "stand-ins" were used to anonymise photographs.

Stand-ins are generated portraits whose faces replace the real ones. The field lists the hash of each set of
portraits. It appears in provenance records and in manifests.
"""
STAND_INS_SOURCE: Final = "stand_ins_source"
"""Name of the provenance field that says where the portraits came from whose faces replaced real ones."""
DECLARED_SYNTHETIC: Final = "declared synthetic by the author"


class ImageKind(StrEnum):
    """What an author declares its images to be."""

    GENERATED = "generated"
    PARTLY_GENERATED = "partly-generated"
    REPLACED_FACES = "replaced-faces"
    COVERED_FACES = "covered-faces"


_PHRASES: Final = {
    ImageKind.GENERATED: "AI-generated",
    ImageKind.PARTLY_GENERATED: "partly AI-generated",
    ImageKind.REPLACED_FACES: f"a {REPLACED_FACES}",
    ImageKind.COVERED_FACES: f"a {COVERED_FACES}",
}


def stand_in_details(digests: Iterable[str | None]) -> dict[str, str]:
    """Return the provenance fields that name the sets of generated portraits used to replace real faces.

    `digests` has, for each image, the hash of its set, or None if it used none. The result is empty if no
    image used one.
    """
    used = ", ".join(sorted(set(filter(None, digests))))
    return {STAND_INS: used, STAND_INS_SOURCE: DECLARED_SYNTHETIC} if used else {}


def has_replaced_faces(model_details: Iterable[tuple[str, str]]) -> bool:
    """Return whether a model's images are declared to be anonymised photographs. See also `has_covered_faces`.

    `model_details` are the (key, value) pairs of the statement that records the model's training.
    """
    return REPLACED_FACES_DETAIL in model_details


def has_covered_faces(model_details: Iterable[tuple[str, str]]) -> bool:
    """Return whether a stage declares photographs whose faces were only covered. Ask this before `has_replaced_faces`."""
    return {REPLACED_FACES_DETAIL, COVERED_FACES_DETAIL} <= set(model_details)


def is_composite(model_details: Iterable[tuple[str, str]]) -> bool:
    """Return whether a model's images are declared to be only partly AI-generated, such as retouched photographs.

    `model_details` are the (key, value) pairs of the statement that records the model's training.
    """
    return COMPOSITE_DETAIL in model_details


def image_kind(*, has_replaced_faces: bool, is_composite: bool, has_covered_faces: bool) -> ImageKind:
    """Return the one kind that counts for an image, whose author may have declared several."""
    if has_covered_faces:
        return ImageKind.COVERED_FACES
    if has_replaced_faces:
        return ImageKind.REPLACED_FACES
    return ImageKind.PARTLY_GENERATED if is_composite else ImageKind.GENERATED


def claimed_as(
    *, has_replaced_faces: bool, is_composite: bool = False, has_covered_faces: bool = False
) -> str:
    """Return the phrase that completes "the image was registered as ..."."""
    kind = image_kind(
        has_replaced_faces=has_replaced_faces, is_composite=is_composite, has_covered_faces=has_covered_faces
    )
    return _PHRASES[kind]
