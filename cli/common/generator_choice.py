"""The options that choose a generator and what it draws, which `generate` and `produce` share."""

from collections.abc import Callable
from typing import Any, Final

import click
from click.core import ParameterSource

from facechain.gan.producing.options import BatchOptions
from facechain.media.portraits.options import PortraitOptions

from .generator_options import device_option, micro_batch_option
from .options import LongNameOption, add_options, bundle_options
from .path_types import PATH_OR_TEXT

_CHOICE_OPTIONS: Final = ("generator", "per_person", "restrictions", "variety", "micro_batch", "seed")


def is_given(parameter: str) -> bool:
    """Return whether the user gave an option of the running command, on the command line or in the environment."""
    return click.get_current_context().get_parameter_source(parameter) is not ParameterSource.DEFAULT


def _choice(*, generator: str | None, micro_batch: int, seed: str | None, **portraits: Any) -> BatchOptions:
    return BatchOptions(
        generator=generator,
        micro_batch=micro_batch if is_given("micro_batch") else 0,
        portraits=PortraitOptions.parse(**portraits),
    ).with_typed_seed(seed)


def generator_option(default: str) -> Callable[..., object]:
    """Return `--generator`. `default` says in the help what is used without it."""
    return click.option(
        "--generator",
        metavar="NAME|PATH",
        type=PATH_OR_TEXT,
        help="Generator to use: portraits, celeba-32, an ONNX or safetensors file, or the folder of a "
        f"training run. [default: {default}]",
    )


def generator_choice_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options that choose a generator. The command receives `device`, and the others with its `--seed` as `choice: BatchOptions`."""
    return add_options(
        bundle_options("choice", _choice, *_CHOICE_OPTIONS)(command),
        generator_option("portraits"),
        click.option(
            "--per-person",
            type=click.IntRange(1),
            default=1,
            help="Number of portraits of each person. --count is still the total number of images.",
        ),
        click.option(
            "--with",
            "restrictions",
            cls=LongNameOption,
            multiple=True,
            metavar="NAME=VALUE,...",
            help="Restrict portraits by age, sex, skin, yaw, smile or glasses, as in age=adult or "
            "age=20-29,30-49. Repeat the option for several attributes. [default: balanced in age, sex and "
            "skin]",
        ),
        click.option(
            "--variety",
            type=click.Choice(["studio", "low", "normal", "high"], case_sensitive=False),
            default="normal",
            help="How much portraits vary. studio is well lit and has the fewest flaws, for avatars and demos. "
            "low keeps to typical faces. high varies each person's images more, for training recognisers.",
        ),
        micro_batch_option,
        device_option,
    )
