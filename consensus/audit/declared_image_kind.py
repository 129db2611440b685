"""Reads what an author says its images are: AI-generated, or photographs with replaced faces.

The author declares this in the statement that records the training of its model, and each batch of images
refers to that statement. Nodes do not check the claim when they validate blocks.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

REPLACED_FACES: Final = "photograph with replaced faces"
REPLACED_FACES_DETAIL: Final = ("content", REPLACED_FACES)
STAND_INS: Final = "stand_ins"
"""The key, in a stage or a manifest, for the digests of the sets of generated portraits that supplied new faces."""
STAND_INS_SOURCE: Final = "stand_ins_source"
"""The key of the stage detail that says where those portraits came from."""
DECLARED_SYNTHETIC: Final = "declared synthetic by the author"


def stand_in_details(digests: Iterable[str | None]) -> dict[str, str]:
    """Return the stage details for images with these sets of stand-ins. They are empty if no image has one."""
    used = ", ".join(sorted(set(filter(None, digests))))
    return {STAND_INS: used, STAND_INS_SOURCE: DECLARED_SYNTHETIC} if used else {}


def has_replaced_faces(model_details: Iterable[tuple[str, str]]) -> bool:
    """Return whether a model's images are declared to be photographs with replaced faces.

    `model_details` are the (key, value) pairs of the statement that records the model's training.
    """
    return REPLACED_FACES_DETAIL in model_details


def claimed_as(*, has_replaced_faces: bool) -> str:
    """Return the phrase that completes "the image was registered as ..."."""
    return f"a {REPLACED_FACES}" if has_replaced_faces else "AI-generated"
