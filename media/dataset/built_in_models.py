"""What a data set's card, its Croissant file and the explorer say about the built-in generators, which are known by their hashes.

These are the facts of the models' own cards that a licence review or a study of bias asks for first. Audits compare
fetched folders with these sentences, so a change needs a new version of the card; see `fetched_texts`.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from ...consensus.audit.model_terms import CELEBA_GENERATORS
from ..portraits.recipe import PORTRAITS_SHA256


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFacts:
    """Sentences about a generator, as plain text."""

    lineage: tuple[str, ...]
    """The data and the networks that took part in making it."""
    biases: tuple[str, ...]
    limits: tuple[str, ...]
    privacy: str
    file_bytes: int | None = None
    """The usual size of one image file."""
    figures: tuple[tuple[str, str], ...] = ()
    """What the card measures, each with its result."""


_PRIVACY: Final = (
    "The generator was trained without differential privacy, and a face may resemble a real person."
)

_SEX: Final = "Sex is FairFace's binary label of appearance."
_CHOICE: Final = "The training photographs were chosen as roughly frontal, lit and sharp."
_BACKGROUND: Final = "All portraits share much of their background, which a learner may exploit."
_SKIN_AS_LIGHTNESS: Final = (
    'In the varieties low, normal and high, "skin" is the lightness of the skin in the image, so "dark" is largely '
    "dim light. A set that is balanced in this label is only partly balanced in skin tone."
)
_SKIN_IN_STUDIO: Final = (
    'In the variety studio, every skin tone is well lit, so "dark" asks for dark skin and not for dim light. '
    'In the varieties low, normal and high, "skin" is the lightness in the image, so do not compare the labels.'
)
_SKIN_IN_FIRST_CARD: Final = (
    "Skin tone is the lightness of the skin in the image, so a dark tone can also come out as dim light."
)

PORTRAITS: Final = ModelFacts(
    lineage=(
        "The generator learned from 16,923 photographs of FairFace (CC BY 4.0).",
        "YuNet (MIT; trained on WIDER FACE) found the faces in them.",
        "A small network that was trained on FairFace estimated their attributes.",
        (
            "dlib's face recogniser (public domain; trained on FaceScrub, VGG Face and images from the web) "
            "described each person, and was part of a loss."
        ),
        (
            "EfficientNet-Lite1 (Apache-2.0; trained on ImageNet) and ViT-S/16 (Apache-2.0; trained on ImageNet-21k "
            "and ImageNet) were parts of the discriminator and of losses."
        ),
        "No weights of these networks are in the generator. The data sets behind them have terms of their own.",
    ),
    biases=(_SEX, _SKIN_AS_LIGHTNESS, _BACKGROUND, _CHOICE),
    limits=(
        "The faces have 128x128 pixels, and are easy to tell from photographs.",
        "Hair, clothes and background are often smeared, and teeth and glasses can be garbled.",
        "Heads turn only a little, and the only expression is a smile.",
    ),
    privacy=_PRIVACY,
    file_bytes=25_000,
    figures=(
        ("Fréchet distance to real faces in DINOv2, at normal variety (other real faces: 97)", "353"),
        ("Images whose nearest neighbour shows the same person, among 250 people of normal variety", "97.0%"),
        (
            "Pairs of strangers that a recogniser takes for one person, at normal variety (real faces: 0.1%)",
            "0.53%",
        ),
        ("Accuracy on LFW of a recogniser that learned from 16,000 portraits of high variety", "87.6%"),
        ("Images that closely match one of the 19,316 real faces behind it", "0 of 2,000"),
        (
            "AUC of three membership attacks on its last training run, which is no better than guessing",
            "0.48 to 0.51",
        ),
    ),
)
CELEBA: Final = ModelFacts(
    lineage=(
        "The generator learned from photographs of CelebA, which is available for non-commercial research only.",
        (
            "Its current version was also trained with losses on the features of EfficientNet-Lite (trained on "
            "ImageNet) and of dlib's face recogniser (trained on FaceScrub, VGG Face and images from the web)."
        ),
    ),
    biases=(
        "CelebA shows celebrities. Young, light-skinned, made-up and smiling faces are over-represented.",
    ),
    limits=("The faces have 32x32 pixels.",),
    privacy=_PRIVACY,
)
VARIETIES: Final = {
    "low": "The faces have fewer flaws than at normal variety, and are more alike.",
    "normal": "People and scenes are drawn as the generator learned them.",
    "high": "People are exaggerated, and one person's images vary more than at normal variety.",
    "studio": "The faces are well lit in every skin tone, and nearly frontal.",
}
"""What each variety of `portraits` does."""


def facts_of(weights: bytes) -> ModelFacts | None:
    """Return the facts about the generator whose file has this hash, or None if it is not built in."""
    if weights == PORTRAITS_SHA256:
        return PORTRAITS
    return CELEBA if weights.hex() in CELEBA_GENERATORS else None


def batch_facts(weights: bytes, variety: str | None, card_version: int) -> ModelFacts | None:
    """Return `facts_of` a generator as the card of a batch with this variety words them."""
    facts = facts_of(weights)
    if facts is not PORTRAITS:
        return facts
    if card_version == 1:
        return replace(PORTRAITS, biases=(_SEX, _SKIN_IN_FIRST_CARD, _CHOICE))
    if variety == "studio":
        return replace(PORTRAITS, biases=(_SEX, _SKIN_IN_STUDIO, _BACKGROUND, _CHOICE))
    return facts
