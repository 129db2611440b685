"""Generates a registered image again from its model and seed, for `audit --regenerate` and `attest`.

If the image's batch is public, its random seed is fetched from a node. That seed is checked against the hash
of the seed that the signed registration contains.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from ...media.watermark.trustmark_reader import TrustMarkReader
from ..errors import CheckFailedError, UsageError
from .generator_options import device_option
from .options import add_options, bundle_options, path_option
from .output import say
from .watermark_options import trustmark_models_option

if TYPE_CHECKING:
    from ...consensus.audit.extract_provenance import Provenance
    from ...node.settings.data_dir import DataDir

CANNOT_REGENERATE: Final = "without it the image cannot be generated again or attested"


@dataclass(frozen=True, slots=True, kw_only=True)
class RegenerationOptions:
    """The options needed to regenerate a registered image.

    They name the generator, the seed, the device, and the models that read Adobe's TrustMark watermark.
    """

    checkpoint: Path | None
    """The file or training folder of the model that generated the image, or None for the built-in model."""
    seed: str | None
    """The random seed from which the image was generated. If None, the published seed is fetched from the node."""
    device: str
    trustmark_models: Path | None


def regeneration_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for regenerating an image, passed to the command as `means: RegenerationOptions`."""
    return add_options(
        bundle_options("means", RegenerationOptions)(command),
        path_option(
            "--checkpoint",
            exists=True,
            default=None,
            help="The generator that made the image: its file or run folder.  [default: the built-in generator]",
        ),
        click.option(
            "--seed",
            default=None,
            help="Seed of the batch. You need it for a private batch.  [default: the published one]",
        ),
        device_option,
        trustmark_models_option,
    )


def regenerates_identically(
    story: Provenance, means: RegenerationOptions, *, api: str, data_dir: DataDir
) -> bool:
    """Regenerate a registered image, and return whether its pixels match the registered pixel hash.

    Raises:
        CommandError: the registration names no model or seed, or the right model or seed was not given.
    """
    from ...consensus.statement import ABSENT

    header = story.header
    if story.model is None:
        raise CheckFailedError("the image's registration names no model", advice=CANNOT_REGENERATE)
    if header.seed_commitment == ABSENT or not header.micro_batch:
        raise CheckFailedError("the image's registration names no seed", advice=CANNOT_REGENERATE)
    seed = _seed(story, means.seed, api=api, data_dir=data_dir)

    from ...gan.faces.regenerate_image import OtherModelError, reproduces

    try:
        return reproduces(
            story.record.pixel_hash,
            model=story.model.stage.artifact,
            seed=seed,
            index=story.record.generator_index,
            micro_batch=header.micro_batch,
            checkpoint=means.checkpoint,
            device=means.device,
            trustmarks=TrustMarkReader(means.trustmark_models, say),
        )
    except OtherModelError as error:
        raise UsageError(
            f"{means.checkpoint or 'the built-in generator'} is not the registered model",
            advice=f"pass the one with SHA-256 {story.model.stage.artifact.hex()} as --checkpoint; {CANNOT_REGENERATE}",
        ) from error


def _seed(story: Provenance, given: str | None, *, api: str, data_dir: DataDir) -> bytes:
    from ...consensus.statement import seed_commitment
    from ...node.client.auditing.batch_contents import published_seed
    from ...node.client.base.api_tokens import ask_node

    if given is None:
        is_public = story.header.public
        seed = (
            ask_node(api, data_dir, lambda client: published_seed(client, story.batch)) if is_public else None
        )
    else:
        from ...gan.model.latents import parse_seed

        seed = parse_seed(given)
    if seed is None or seed_commitment(seed) != story.header.seed_commitment:
        problem = (
            "the seed of the batch is not published" if seed is None else "this is not the seed of the batch"
        )
        raise UsageError(problem, advice=f"pass the author's seed with --seed; {CANNOT_REGENERATE}")
    return seed
