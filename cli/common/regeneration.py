"""Generates a registered image again from its model and seed, for `audit --regenerate` and `attest`.

If the image's batch is public, its random seed is fetched from a node. That seed is checked against the hash
of the seed that the signed registration contains.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from ...consensus.audit.model_terms import generation_details, has_declared_origin
from ...media.watermark.trustmark_reader import TrustMarkReader
from ..errors import CheckFailedError, UsageError
from .generator_choice import generator_name_options, named_generator
from .generator_options import device_option
from .options import add_options, bundle_options
from .output import say
from .watermark_options import trustmark_models_option

if TYPE_CHECKING:
    from ...consensus.audit.extract_provenance import Provenance
    from ...gan.data.datasets import Pixels
    from ...gan.faces.regenerate_image import Regeneration
    from ...media.verdict.examine_image import AuditedImage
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
    generator: str | None = None
    """A built-in name or a path, in place of `checkpoint`."""


def regeneration_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for regenerating an image, passed to the command as `means: RegenerationOptions`."""
    return add_options(
        bundle_options("means", RegenerationOptions)(command),
        *generator_name_options("the built-in one that the registration names"),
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
    """Regenerate a registered image, and return whether its pixels match the registered pixel hash."""
    return regenerate_registered(story, None, means, api=api, data_dir=data_dir).is_exact


def regenerate_registered(
    story: Provenance, image: AuditedImage | None, means: RegenerationOptions, *, api: str, data_dir: DataDir
) -> Regeneration:
    """Generate a registered image again, and compare it with its hash and, if that is given, with its file `image`.

    Raises:
        CommandError: the registration names no model or seed, or the right model or seed was not given.
    """
    from ...consensus.statement import ABSENT

    header, generator = story.header, named_generator(means.generator, means.checkpoint)
    if has_declared_origin(story):
        raise CheckFailedError(
            "the image cannot be regenerated: another program made it, and its author only declared its origin"
        )
    if story.model is None:
        raise CheckFailedError("the image's registration names no model", advice=CANNOT_REGENERATE)
    if header.seed_commitment == ABSENT or not header.micro_batch:
        raise CheckFailedError("the image's registration names no seed", advice=CANNOT_REGENERATE)

    from ...gan.faces.regenerate_image import OtherModelError, RegisteredImage, regenerate

    registered = RegisteredImage(
        pixel_hash=story.record.pixel_hash,
        model=story.model.stage.artifact,
        seed=_seed(story, means.seed, api=api, data_dir=data_dir),
        index=story.record.generator_index,
        micro_batch=header.micro_batch,
        details=generation_details(story),
    )
    try:
        return regenerate(
            registered,
            pixels=_pixels(image),
            generator=generator,
            device=means.device,
            trustmarks=TrustMarkReader(means.trustmark_models, say),
        )
    except OtherModelError as error:
        raise UsageError(
            f"{generator or 'the built-in generator'} is not the registered model",
            advice=f"pass the one with SHA-256 {registered.model.hex()} as --generator; {CANNOT_REGENERATE}",
        ) from error


def _pixels(image: AuditedImage | None) -> Pixels | None:
    """Decode an audited file again, because an audit keeps only its hashes. A pipe cannot be read twice."""
    from ...node.client.auditing.image_reading import open_image

    decoded = (
        open_image(Path(image.path)).pixels if image is not None and Path(image.path).is_file() else None
    )
    return None if decoded is None else decoded.to_array()


def describe_regeneration(found: Regeneration) -> str:
    """Return a phrase that says how a regenerated image compares with the registered one."""
    if found.is_exact:
        return "exactly the registered pixels"
    if found.is_within_rounding:
        return "the registered pixels except for rounding: no value differs by more than one level of 255"
    if found.difference_levels is None:
        return "other pixels"
    return f"other pixels, which differ by up to {found.difference_levels} levels of 255"


def explain_difference(found: Regeneration, story: Provenance) -> str:
    """Return sentences that say where an image was generated and regenerated, and what a difference means."""
    if found.is_exact_everywhere and not found.is_within_rounding:
        return (
            "This generator gives the same pixels on every machine, so its rounding does not explain the difference. "
            "Only a watermark that was embedded afterwards can round differently."
        )
    places = (
        f"The batch was generated on {_computer(generation_details(story))}, and this image again on "
        f"{_computer(found.computed_by)}. Devices and library versions round differently"
    )
    if found.difference_levels is None:
        return (
            f"{places}, so another hash proves no fraud. Audit the registered file to measure the difference."
        )
    if found.is_within_rounding:
        return f"{places}."
    return f"{places}, but seldom by this much. That is no proof of fraud, so try the recorded device and version."


def _computer(details: Mapping[str, str]) -> str:
    libraries = [f"{name} {details[name]:.40}" for name in ("torch", "onnxruntime") if name in details]
    return " with ".join([f"{details.get('device', 'an unknown device'):.40}", *libraries])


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
