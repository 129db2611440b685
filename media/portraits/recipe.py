"""Reads from a verified registration what is needed to generate its portraits again."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.model_terms import (
    DECLARED_ORIGIN,
    PORTRAITS_GENERATOR,
    generation_details,
    has_declared_origin,
)
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.payloads import ImageBatch, Stage
from facechain.consensus.statement import ABSENT, Statement, seed_commitment
from facechain.media.built_in_generators import (
    is_provable,
)
from facechain.system.errors import ConfigError, ExplainedError

from .options import PortraitOptions

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

PORTRAITS_SHA256: Final = bytes.fromhex(PORTRAITS_GENERATOR)
"""The hash of the built-in generator `portraits`. To identify a model, use `built_in_generators`."""


class CannotRegenerate(ExplainedError):
    """An image cannot be generated again, which says nothing about the image. The message gives the reason."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitRecipe:
    """The seed and the options that, with an image's generator index, determine a portrait."""

    seed: bytes
    options: PortraitOptions


def names_portraits(provenance: Provenance) -> bool:
    """Return whether a registration names the built-in `portraits` as its model."""
    return provenance.model is not None and is_provable(provenance.model.stage.artifact)


def check_generated(provenance: Provenance) -> None:
    """Raise `CannotRegenerate` unless a registration says that facechain generated its images from a seed."""
    if has_declared_origin(provenance):
        raise CannotRegenerate(
            "the image was made by another program, and its author has only declared its origin"
        )
    if provenance.model is None:
        raise CannotRegenerate("the image's registration does not specify a model")
    if provenance.header.seed_commitment == ABSENT or not provenance.header.micro_batch:
        raise CannotRegenerate("the image's registration does not specify a seed")


def checked_seed(provenance: Provenance, seed: bytes | None) -> bytes:
    """Return `seed` if the registration's author signed its hash. Otherwise, raise `CannotRegenerate`."""
    if seed is None or seed_commitment(seed) != provenance.header.seed_commitment:
        raise CannotRegenerate(
            "the batch's seed is not published" if seed is None else "this is not the seed of the batch",
            advice="pass the author's seed with --seed",
        )
    return seed


def portrait_recipe(provenance: Provenance, seed: bytes | None) -> PortraitRecipe:
    """Return how a registered batch of built-in portraits was generated. `seed` need not be verified.

    Options are never guessed, because a node could then make an honest batch fail by leaving out a stage.

    Raises:
        CannotRegenerate: the batch has another model, or its seed or its options are unknown.
    """
    check_generated(provenance)
    if not names_portraits(provenance):
        raise CannotRegenerate(
            "the model is not the built-in `portraits` generator",
            advice="pass its file to `facechain audit` or `facechain verify` with --generator",
        )
    return _recipe(checked_seed(provenance, seed), generation_details(provenance))


def published_recipe(batch: Statement, find: Callable[[bytes], Statement | None]) -> PortraitRecipe | None:
    """Return what `portrait_recipe` gives an auditor of a public batch, or None. It is for a node, which needs no proof.

    `find` returns the statement with an id from the node's own chain.
    """
    from facechain.consensus.audit.counting_statements import lineage

    def stage(reference: bytes) -> Statement | None:
        found = find(reference)
        return found if found is not None and found.kind is Kind.STAGE else None

    header = batch.header.batch
    model = stage(header.model) if header is not None and header.public and header.micro_batch else None
    if model is None or not is_provable(Stage.decode(model.payload).artifact):
        return None
    stages = (Stage.decode(item.payload) for item in map(stage, lineage(batch, stage)) if item is not None)
    details = next((dict(item.details) for item in stages if item.stage_type is StageType.GENERATION), {})
    seed = ImageBatch.decode(batch.payload).seed
    if seed is not None and DECLARED_ORIGIN not in details.items():
        with suppress(CannotRegenerate):
            return _recipe(seed, details)
    return None


def _recipe(seed: bytes, details: Mapping[str, str]) -> PortraitRecipe:
    if "sampling" not in details:
        raise CannotRegenerate(
            "the evidence does not show which options were used to generate the batch",
            advice="ask another node",
        )
    try:
        return PortraitRecipe(seed=seed, options=PortraitOptions.from_details(details))
    except ConfigError as error:
        raise CannotRegenerate(
            "this release does not recognise the batch's sampling rules or options",
            advice="a later release of facechain may be able to read them",
        ) from error
