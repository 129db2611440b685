"""Generates a registered image again from its model and seed, for `audit --regenerate` and `attest`.

If the image's batch is public, its random seed is fetched from a node. That seed is checked against the hash
of the seed that the signed registration contains.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.errors import CheckFailedError, RefusedError, UsageError
from facechain.consensus.audit.model_terms import generation_details
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Command, Step
from facechain.media.watermark.trustmark_reader import TrustMarkReader
from facechain.system.install_advice import install_advice

from .generator_options import device_option, generator_option
from .options import add_options, bundle_options
from .output import say
from .watermark_options import trustmark_models_option

if TYPE_CHECKING:
    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.client.auditing.image.regenerator import RegenerationPolicy
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.image_records import Record
    from facechain.gan.models.generators.regenerate_image import ImageRegenerator, Regeneration
    from facechain.media.pixels.pixel_hashing import Pixels
    from facechain.media.verdict.examine_image import AuditedImage
    from facechain.system.data_dir import DataDir

CANNOT_REGENERATE: Final = "without it, the image cannot be regenerated or attested"


@dataclass(frozen=True, slots=True, kw_only=True)
class RegenerationOptions:
    """The options needed to regenerate a registered image.

    They name the generator, the seed, the device, and the models that read Adobe's TrustMark watermark.
    """

    seed: str | None
    """The random seed from which the image was generated. If None, the published seed is fetched from the node."""
    device: str
    trustmark_models: Path | None
    generator: str | None = None
    """The built-in name, file or training folder of the generator. None means the one that the registration names."""


def regeneration_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for regenerating an image, passed to the command as `regeneration: RegenerationOptions`."""
    return add_options(
        bundle_options("regeneration", RegenerationOptions)(command),
        generator_option("the built-in generator named in the registration"),
        click.option(
            "--seed",
            default=None,
            help="The batch's seed, which is required for a private batch.  [default: the published seed]",
        ),
        device_option,
        trustmark_models_option,
    )


def regenerate_flags(command: Callable[..., object]) -> Callable[..., object]:
    """Add `--regenerate` and `--no-regenerate`, which `regenerate_choice` combines."""
    return add_options(
        command,
        click.option(
            "--regenerate",
            is_flag=True,
            help="Regenerate every image and compare the pixels; fail if that is not possible. By default, only "
            "public images from the built-in 'portraits' generator are regenerated, and large sets are "
            "sampled at random.",
        ),
        click.option("--no-regenerate", is_flag=True, help="Do not regenerate any images."),
    )


def regenerate_choice(*, regenerate: bool, no_regenerate: bool) -> bool | None:
    """Return the two flags as the argument `regenerate` of the client library."""
    if regenerate and no_regenerate:
        raise UsageError("--regenerate and --no-regenerate cannot be used together", advice="leave one out")
    return regenerate or (False if no_regenerate else None)


def regenerate_registered(
    provenance: Provenance,
    image: AuditedImage | None,
    regeneration: RegenerationOptions,
    *,
    api: str,
    data_dir: DataDir,
) -> Regeneration:
    """Generate a registered image again, and compare it with its hash and, if that is given, with its file `image`.

    Raises:
        CommandError: the registration names no model or seed, or the right model or seed was not given.
    """
    from facechain.client.auditing.image.image_reading import registered_pixels
    from facechain.media.portraits.recipe import CannotRegenerate, check_generated

    try:
        check_generated(provenance)
    except CannotRegenerate as error:
        raise CheckFailedError(f"{error.message}; {CANNOT_REGENERATE}") from error
    seed = _seed(provenance, regeneration.seed, api=api, data_dir=data_dir)
    return _Generators(regeneration).regenerate(
        provenance, seed, provenance.record, registered_pixels(image, provenance.record.pixel_hash)
    )


def regeneration_policy(regeneration: RegenerationOptions, *, regenerate: bool | None) -> RegenerationPolicy:
    """Return what the client library needs to generate images again, also with the generators that only `gan` runs."""
    from facechain.client.auditing.image.regenerator import RegenerationPolicy

    generators = _Generators(regeneration)
    return RegenerationPolicy(
        regenerate=regenerate,
        seed=_parsed_seed(regeneration.seed),
        open_generator=lambda provenance, seed: partial(generators.compare, provenance, seed),
    )


class _Generators:
    """Runs the generator that the options name, or the built-in one that a registration names."""

    def __init__(self, regeneration: RegenerationOptions) -> None:
        self._regeneration = regeneration

    @cached_property
    def _regenerator(self) -> ImageRegenerator:
        from facechain.gan.models.generators.regenerate_image import ImageRegenerator

        return ImageRegenerator(
            generator=self._regeneration.generator,
            device=self._regeneration.device,
            trustmarks=TrustMarkReader(self._regeneration.trustmark_models, say),
        )

    def regenerate(
        self, provenance: Provenance, seed: bytes, record: Record, pixels: Pixels | None
    ) -> Regeneration:
        from facechain.gan.models.generators.regenerate_image import OtherModelError, RegisteredImage

        registered = RegisteredImage(
            pixel_hash=record.pixel_hash,
            model=b"" if provenance.model is None else provenance.model.stage.artifact,
            seed=seed,
            index=record.generator_index,
            micro_batch=provenance.header.micro_batch,
            details=generation_details(provenance) or {"sampling": "not shown"},  # options are never guessed
        )
        try:
            return self._regenerator.regenerate(registered, None if pixels is None else pixels.to_array())
        except ModuleNotFoundError as error:
            raise RefusedError(
                f"the Python package {error.name!r} is not installed", advice=install_advice("producer")
            ) from error
        except OtherModelError as error:
            cause = error.message
            if self._regeneration.generator is None:
                cause = "the registered model is not built in, and its file was not specified"
            raise UsageError(
                f"{cause}; {CANNOT_REGENERATE}", advice=_how_to_get(provenance, registered.model)
            ) from error

    def compare(
        self, provenance: Provenance, seed: bytes, record: Record, image: AuditedImage | None
    ) -> Reproduction:
        from facechain.client.auditing.image.image_reading import registered_pixels
        from facechain.client.auditing.image.regeneration_result import Reproduction, outcome_of

        pixels = registered_pixels(image, record.pixel_hash)
        found = self.regenerate(provenance, seed, record, pixels)
        outcome = outcome_of(
            difference_levels=found.difference_levels,
            tolerance_levels=found.tolerance_levels,
            is_comparable=pixels is not None and not found.may_be_watermark,
        )
        if outcome is False and found.difference_levels is None:
            return Reproduction(regenerated=False, text="an image of a different size")
        return Reproduction(
            regenerated=outcome,
            error=_why_undecided(found) if outcome is None else None,
            text=describe_regeneration(found)
            + ("" if found.is_exact else f". {explain_difference(found, provenance)}"),
            difference_levels=found.difference_levels,
        )


def _how_to_get(provenance: Provenance, model: bytes) -> str:
    from facechain.media.dataset.published_model import PublishedModel

    if (published := PublishedModel.of(provenance)) is None:
        return f"ask the author for the model file with SHA-256 {model.hex()}, and pass it as --generator"
    return Step(
        "download it with ",
        Command("facechain fetch LINK --include-model"),
        f", and pass that folder's {published.name} as --generator",
    )


def _why_undecided(found: Regeneration) -> CheckFailedError:
    if found.may_be_watermark:
        return CheckFailedError(
            "the pixels differ slightly, which a watermark could explain",
            advice="try the recorded device and version, or pass --trustmark-models if the watermark is a TrustMark",
        )
    return CheckFailedError(
        "the model produces a different hash on this machine; this does not prove fraud, because rounding varies "
        "between machines",
        advice="audit the image file to measure the difference",
    )


def describe_regeneration(found: Regeneration) -> str:
    """Return a phrase that says how a regenerated image compares with the registered one."""
    if found.is_exact:
        return "exactly the registered pixels"
    if found.is_within_rounding:
        levels = "one level" if found.difference_levels == 1 else f"{found.difference_levels} levels"
        return f"the registered pixels except for rounding: no value differs by more than {levels} of 255"
    if found.difference_levels is None:
        return "different pixels"
    return f"pixels that differ by up to {found.difference_levels} levels of 255"


def explain_difference(found: Regeneration, provenance: Provenance) -> str:
    """Return sentences that say where an image was generated and regenerated, and what a difference means."""
    if found.is_exact_everywhere and not found.is_within_rounding:
        return (
            "This generator produces the same pixels on every machine, so rounding cannot explain the "
            "difference. Only a watermark added afterwards can be rounded differently."
        )
    places = (
        f"The batch was generated on {_computer(generation_details(provenance))}, and this image was regenerated "
        f"on {_computer(found.computed_by)}. Rounding varies between devices and library versions"
    )
    if found.difference_levels is None:
        return f"{places}, so a different hash does not prove fraud. Audit the registered file to measure the difference."
    if found.is_within_rounding:
        return f"{places}."
    return f"{places}, but rarely by this much. This does not prove fraud, so try the recorded device and version."


def _computer(details: Mapping[str, str]) -> str:
    libraries = [f"{name} {details[name]:.40}" for name in ("torch", "onnxruntime") if name in details]
    return " with ".join([f"{details.get('device', 'an unknown device'):.40}", *libraries])


def _seed(provenance: Provenance, given: str | None, *, api: str, data_dir: DataDir) -> bytes:
    from facechain.client.base.api_tokens import ask_node
    from facechain.client.submitting.lookups.batch_parts import published_seed
    from facechain.media.portraits.recipe import CannotRegenerate, checked_seed

    seed = _parsed_seed(given)
    if seed is None and provenance.header.public:
        seed = ask_node(api, data_dir, lambda client: published_seed(client, provenance.batch))
    try:
        return checked_seed(provenance, seed)
    except CannotRegenerate as error:
        raise UsageError(f"{error.message}; {CANNOT_REGENERATE}", advice=advice_of(error)) from error


def _parsed_seed(text: str | None) -> bytes | None:
    if text is None:
        return None
    from facechain.gan.models.latents import parse_seed

    return parse_seed(text)
