"""A registered image rendered again, from the model, the seed and the index that its registration names.

Owns the comparison with the registered pixels. The seed of a public batch comes from a node, and must be the one to which
the signed registration commits.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn

import click

from ...media.marks.trustmark_reader import TrustMarkReader
from ..errors import CheckFailedError, UsageError
from .options import gathered
from .output import say
from .producer_options import device_option
from .watermarking import trustmark_models_option

if TYPE_CHECKING:
    from ...consensus.audit.provenance import Story
    from ...gan.faces.generation import Renderer
    from ...node.settings.data_dir import DataDir

NOTHING: Final = "without it nothing can be rendered, and there is nothing to attest"


@dataclass(frozen=True, slots=True, kw_only=True)
class Means:
    """What it takes to render, beyond the registration."""

    checkpoint: Path | None
    """The model's file or run folder; None for the generator that comes with facechain."""
    seed: str | None
    """None for that of a public batch."""
    device: str
    trustmark_models: Path | None


def rendering_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options, handed on as `means: Means`."""
    command = gathered("means", Means, "checkpoint", "seed", "device", "trustmark_models")(command)
    for option in (
        trustmark_models_option,
        device_option,
        click.option(
            "--seed",
            default=None,
            help="Batch seed, which a private batch hides.  [default: the published one]",
        ),
        click.option(
            "--checkpoint",
            type=click.Path(path_type=Path, exists=True),
            default=None,
            help="Model that rendered the image: file or run folder.  [default: the embedded generator]",
        ),
    ):
        command = option(command)
    return command


def render_again(story: Story, means: Means, *, api: str, data_dir: DataDir) -> bool:
    """Tell whether rendering the image again gives exactly the registered pixels.

    Raises:
        CommandError: the registration does not say how, or the model or the seed is not at hand.
    """
    from ...consensus.statement import ABSENT
    from ...media.pixels.image import decode_image, pixel_hash

    header = story.header
    if story.model is None:
        _missing("a registration that names its model", "none")
    if header.seed_commitment == ABSENT or not header.micro_batch:
        _missing("a registration that names its seed", "none")
    seed = _seed(story, means.seed, api=api, data_dir=data_dir)

    from ...gan.faces.generation import encode_png
    from ...media.watermark_code import watermark_code

    index = story.record.generator_index
    code = watermark_code(seed, index)
    for first_way in (False, True):
        renderer = _renderer(story.model.stage.artifact, seed, header.micro_batch, means, first_way=first_way)
        ((_, pixels),) = renderer.render([index])
        for image in itertools.chain([pixels], _watermarked(pixels, code, means.trustmark_models)):
            if pixel_hash(decode_image(encode_png(image))) == story.record.pixel_hash:
                return True
    return False


def _watermarked(image: Any, code: bytes, models: Path | None) -> Iterator[Any]:
    """Yield an image with a watermark of each kind that it can carry and that can be set here."""
    from ...media.errors import MarkError
    from ...media.marks.trustmark import LEAST_SIDE
    from ...media.marks.watermarking import embed_in

    with suppress(MarkError):
        yield embed_in(image, code)
    trustmarks = TrustMarkReader(models, say).open() if min(image.shape[:2]) >= LEAST_SIDE else None
    if trustmarks is not None:
        with suppress(MarkError):
            yield embed_in(image, code, trustmarks)


def _renderer(model: bytes, seed: bytes, micro_batch: int, means: Means, *, first_way: bool) -> Renderer:
    from ...gan.device import open_device
    from ...gan.faces.embedded import earlier_generator, open_generator
    from ...gan.faces.generation import Renderer

    loaded = earlier_generator(model) if means.checkpoint is None else None
    if loaded is None:
        loaded, _ = open_generator(means.checkpoint)
    if loaded.digest != model:
        source = "the embedded generator" if means.checkpoint is None else str(means.checkpoint)
        raise UsageError(
            "option --checkpoint",
            expected=f"the registered model, SHA-256 {model.hex()}",
            got=f"{source}, SHA-256 {loaded.digest.hex()}",
            advice=NOTHING,
        )
    device = open_device(means.device, bf16=False)
    return Renderer(loaded, seed=seed, device=device, micro_batch=micro_batch, first_way=first_way)


def _seed(story: Story, given: str | None, *, api: str, data_dir: DataDir) -> bytes:
    from ...consensus.statement import seed_commitment

    if given is None:
        seed = _published_seed(story.batch, api=api, data_dir=data_dir) if story.header.public else None
    else:
        from ...gan.model.latents import parse_seed

        seed = parse_seed(given)
    if seed is None or seed_commitment(seed) != story.header.seed_commitment:
        got = "none, the batch does not publish it" if seed is None else "another one"
        raise UsageError("option --seed", expected="the seed of the batch", got=got, advice=NOTHING)
    return seed


def _published_seed(batch: bytes, *, api: str, data_dir: DataDir) -> bytes | None:
    from ...consensus.payloads import ImageBatch
    from ...consensus.statement import Statement
    from ...node.client.base.access import ask_node

    content = ask_node(api, data_dir, lambda client: client.statement_bytes(batch))
    payload = Statement.decode(content).decode_payload()
    return payload.seed if isinstance(payload, ImageBatch) else None


def _missing(expected: str, got: str) -> NoReturn:
    raise CheckFailedError("image", expected=expected, got=got, advice=NOTHING)
