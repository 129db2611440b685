"""What an author claims that the images of a batch are: AI-generated, or photographs with replaced faces.

The claim is a detail of the stage that the batch names as its model. No rule of validity reads it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

REPLACED_FACES: Final = "photograph with replaced faces"
REPLACED_FACES_DETAIL: Final = ("content", REPLACED_FACES)


def has_replaced_faces(model_details: Iterable[tuple[str, str]]) -> bool:
    """Tell whether the details of a model's stage say that its images are photographs with replaced faces."""
    return REPLACED_FACES_DETAIL in model_details


def claimed_as(*, has_replaced_faces: bool) -> str:
    """Return the words that follow `is` or `was registered as`."""
    return f"a {REPLACED_FACES}" if has_replaced_faces else "AI-generated"
