"""Provides the explorer's texts about the built-in generators.

They consist of sentences from the newest data card, and of measured figures.
"""

from dataclasses import replace
from typing import Final

from facechain.media.built_in_generators import built_in_generator
from facechain.media.dataset.cards.v2 import CELEBA
from facechain.media.dataset.cards.v3 import VARIETIES

from .card_contents import ModelFacts
from .cards import v3

__all__ = ["CELEBA", "PORTRAITS", "VARIETIES", "ModelFacts", "facts_of"]

PORTRAITS: Final = replace(
    v3.PORTRAITS,
    file_bytes=25_000,
    figures=(
        ("Fréchet distance to real faces in DINOv2, at normal variety (other real faces: 97)", "353"),
        ("Images whose nearest neighbour shows the same person, among 250 people of normal variety", "97.0%"),
        (
            "Pairs of different people that a recogniser mistakes for the same person, at normal variety (real faces: 0.1%)",
            "0.53%",
        ),
        ("Accuracy on LFW of a recogniser trained on 16,000 portraits of high variety", "87.6%"),
        (
            "Images of all varieties that closely match one of the 19,316 real faces used to build the generator",
            "1 of 8,000",
        ),
        (
            "AUC of three membership attacks on the last training run (no better than guessing)",
            "0.48 to 0.51",
        ),
    ),
)
_FACTS: Final = {"celeba-32": CELEBA, "portraits": PORTRAITS}


def facts_of(weights: bytes) -> ModelFacts | None:
    """Return the facts about the generator whose file has this hash, or None if it is not built in."""
    generator = built_in_generator(weights)
    return None if generator is None else _FACTS[generator.name]
