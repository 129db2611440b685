"""The texts of a fetched folder's data set card and Croissant file, in the format `facechain-fetched-folder-4`.

The texts must never change, so they name no version of Python or of a library. They rest only on the three stages that
a batch's header names, because no proof can leave those out.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES
from facechain.consensus.audit.privacy_claims import COMPARISON, REFERENCE, UNRELIABLE, FilterReference
from facechain.media.dataset.selections import selected_from
from facechain.media.files.generator_verdict import is_trained_here

from .v3 import Wording3

if TYPE_CHECKING:
    from facechain.media.dataset.card_contents import CardContents
    from facechain.media.dataset.croissant import Description

INSTALL_STEPS: Final = (
    "Ask the data set's author or the node's operator for facechain's wheel or source folder, and install it in a "
    "virtual environment. If your Python is not supported, pip names the version that you need:"
)
_COPIES: Final = "so some may be close copies of real faces"


class Wording4(Wording3):
    """The wording of version 4. It adds whether the batch is a selection, and where its release filter fell short."""

    INSTALL_STEPS = INSTALL_STEPS

    def description(self, card: CardContents) -> Description:
        about = super().description(card)
        return replace(about, origin=" ".join((about.origin, *(text for _, text in _remarks(card)))))

    def _origin(self, card: CardContents) -> Iterator[str]:
        yield from super()._origin(card)
        yield from (f"- **{heading}:** {text}" for heading, text in _remarks(card))


def _remarks(card: CardContents) -> Iterator[tuple[str, str]]:
    if card.clustering is not None and (count := selected_from(card.clustering.details)):
        yield (
            "Selection",
            f"The author chose these images from a batch of {count:,}, so they are not a random sample.",
        )
    if gap := _filter_gap(card):
        yield "Release filter", gap


def _filter_gap(card: CardContents) -> str | None:
    checked = {} if card.filter is None else dict(card.filter.details)
    if checked.get(COMPARISON) == UNRELIABLE:
        return f"The comparison of the images with real faces was unreliable, {_COPIES}."
    model = card.model
    if model is None or model.artifact.hex() in BUILT_IN_NAMES or not is_trained_here(dict(model.details)):
        return None
    risk = "" if "dp_epsilon" in dict(model.details) else f", {_COPIES}"
    if card.filter is None or checked.get(REFERENCE) == FilterReference.OTHER:
        return f"The images were not compared with the generator's training data{risk}."
    if checked.get(REFERENCE) == FilterReference.PART:
        return f"The images were compared with only a part of the generator's training data{risk}."
    return None
