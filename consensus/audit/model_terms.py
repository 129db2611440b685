"""Reads what a registration says about the terms of use of its images, and about how they were generated.

Both are details of provenance stages. They are the author's claims, and no consensus rule checks them.
"""

from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from facechain.consensus.enums_and_permissions import StageType

if TYPE_CHECKING:
    from .batch_evidence import RegisteredBatch
    from .extract_provenance import Provenance
    from .privacy_claims import StageLike

TERMS: Final = "terms"
"""The detail of a training stage that states on which terms the model and its images may be used."""
DECLARED_ORIGIN: Final = ("origin", "declared by the author; the images cannot be regenerated")
"""The detail of a generation stage whose images another program made, so that facechain did not see them generated."""

CELEBA_TERMS: Final = "non-commercial research only, because the model learned from CelebA"
CELEBA_GENERATORS: Final = frozenset(
    {
        "b8a26e3c44552a8b0f5ba3bc9a0c75fea8d3968cf7a7d6764457a2260df55b4c",
        "bc13e50c2033d6d0a1784e8d531302edddf6f40889b4a87df78e4851a41691a6",
        "ff95f518f8939bc71763b60e6f2d77f630d14d13dca2f822b85014765b2177ad",
    }
)
"""The SHA-256 of each released version of the generator `celeba-32`. Some of their stages state no terms."""
PORTRAITS_GENERATOR: Final = "40d597bca7c3a23dba01c08144614a6441faa3c528d883af532324cfc78b6ecc"
FROM_PORTRAITS_TERMS: Final = (
    "credit FairFace (Kärkkäinen and Joo 2021, CC BY 4.0), because the model was trained from portraits"
)
"""The terms that a model inherits when it is trained from `portraits`.

Unlike the terms of `portraits` itself, they grant no permission, because the author's own training data has
terms too.
"""
BUILT_IN_NAMES: Final = dict.fromkeys(CELEBA_GENERATORS, "celeba-32") | {PORTRAITS_GENERATOR: "portraits"}
"""The name of each built-in generator, by its SHA-256."""
TRAINED_FROM: Final = "trained_from"
"""The key of the training stage detail that names the built-in generator from which a model descends.

It is needed when `start_sha256` does not identify that generator.
"""
_ALSO_STATES: Final = "; the author also states: "


def trained_from(weights: str | None, details: Mapping[str, str]) -> str | None:
    """Return the name of the built-in generator from which a model descends, or None.

    `weights` and `details` come from the model's training stage. A built-in model itself gives None.
    """
    return None if weights in BUILT_IN_NAMES else min(_ancestors(details), default=None)


def _ancestors(details: Mapping[str, str]) -> set[str]:
    starts = {details.get("start_sha256"), *details.get("start_parts", "").split()}
    return {
        name
        for digest, name in BUILT_IN_NAMES.items()
        if digest in starts or name == details.get(TRAINED_FROM)
    }


def without_inherited_credit(terms: str | None) -> str | None:
    """Return `terms` without the duty to give credit that a model inherits from `portraits`.

    Some registered models lack that duty in their terms.
    """
    return _without(FROM_PORTRAITS_TERMS, terms)


def authors_terms(terms: str | None) -> str | None:
    """Return the part of a model's terms that it did not inherit from a built-in generator."""
    return without_inherited_credit(_without(CELEBA_TERMS, terms))


def _without(binding: str, terms: str | None) -> str | None:
    if terms is None or not terms.startswith(binding):
        return terms
    return terms.removeprefix(binding).removeprefix(_ALSO_STATES) or None


def model_terms(weights: str | None, details: Mapping[str, str]) -> str | None:
    """Return the terms of use of a model's images, or None if they are unknown.

    `weights` is the model's hash in hex, and `details` are the details of its training stage. The terms of
    `celeba-32` always apply to that generator and to any model trained from it, whatever the stage states. A
    model trained from `portraits` inherits the duty to credit FairFace.
    """
    stated = details.get(TERMS)
    if weights in CELEBA_GENERATORS or "celeba-32" in _ancestors(details):
        return joined_terms(CELEBA_TERMS, stated)
    return joined_terms(FROM_PORTRAITS_TERMS if trained_from(weights, details) else None, stated)


def joined_terms(binding: str | None, stated: str | None) -> str | None:
    """Return the terms that come with a model or its images, followed by what the author states beyond them."""
    if not binding or (stated or "").startswith(binding):
        return stated or None
    return f"{binding}{_ALSO_STATES}{stated}" if stated and not binding.startswith(stated) else binding


def added_terms(terms: str) -> str | None:
    """Return what the author added in a result of `joined_terms`, or None if it has only one part."""
    return terms.partition(_ALSO_STATES)[2] or None


def image_terms(model: StageLike | None, generation: Mapping[str, str]) -> str | None:
    """Return the terms of use of images, given the model that they name and their generation stage's details.

    Submissions, audits, cards and pages all ask this function. The terms of the generator that made the images come
    first, whichever model the author names.
    """
    of_model = None if model is None else model_terms(model.artifact.hex(), dict(model.details))
    return joined_terms(model_terms(generation.get("checkpoint_sha256"), generation), of_model)


def registered_terms(provenance: Provenance) -> str | None:
    """Return the terms of use of a registered image, or None if its registration leaves them open."""
    model = provenance.model
    return image_terms(None if model is None else model.stage, generation_details(provenance))


def batch_terms(batch: RegisteredBatch) -> str | None:
    """Return the terms of use of all parts of a batch in one line, or None if no part states any."""
    images = Counter[str | None]()
    for part in batch.parts:
        images[registered_terms(part.provenance)] += len(part.records)
    return combined_terms(images)


def combined_terms(images: Mapping[str | None, int]) -> str | None:
    """Return one line on the terms of a set, given how many of its images have each, or None if none has any.

    Images without terms are counted first, so that the terms of the others are not taken for theirs.
    """
    stated = "; ".join(filter(None, images))
    if stated and (count := images.get(None)):
        return f"not stated for {count:,} of {sum(images.values()):,} images; for the rest: {stated}"
    return stated or None


def generation_details(provenance: Provenance) -> dict[str, str]:
    """Return the details of the stage that generated a registered image. They are empty if there is no such stage."""
    return next((dict(fact.stage.details) for fact in provenance.of_type(StageType.GENERATION)), {})


def has_declared_origin(provenance: Provenance) -> bool:
    """Return whether a registered image was made by another program, so that its origin rests on the author's word."""
    return DECLARED_ORIGIN in generation_details(provenance).items()
