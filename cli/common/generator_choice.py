"""The options that choose a generator and what it draws, which `generate` and `produce` share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
from click.core import ParameterSource

from .generator_options import device_option, micro_batch_option, warn_if_unfinished
from .options import LongNameOption, add_options, bundle_options
from .output import say, say_detail
from .path_types import PATH_OR_TEXT

if TYPE_CHECKING:
    from facechain.gan.faces.generation import AnyGenerator
    from facechain.gan.faces.portrait_options import PortraitOptions
    from facechain.gan.provenance_records import StageRecord

CELEBA_NOTICE: Final = (
    "the celeba-32 generator is for non-commercial research only; --generator portraits makes larger faces that "
    "may be used commercially"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratorChoice:
    """The values of the options that `generator_choice_options` adds."""

    generator: str | None
    per_person: int
    restrictions: tuple[str, ...]
    micro_batch: int
    device: str
    variety: str = "normal"

    def portraits(self) -> PortraitOptions:
        from facechain.gan.faces.portrait_options import PortraitOptions

        return PortraitOptions.parse(self.restrictions, per_person=self.per_person, variety=self.variety)

    def open(self, begun_with: str | None = None) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
        """Load the generator and its records, and say if it is non-commercial or unfinished.

        `begun_with` is the SHA-256 in hex of a stopped run's generator, which goes before the default.
        """
        from facechain.gan.faces.generation import portrait_options_for
        from facechain.gan.faces.load_generator import open_any_generator
        from facechain.gan.faces.onnx_generator import OnnxGenerator
        from facechain.media.built_in_generators import CELEBA_32, built_in_generator

        source, portraits = self.generator, self.portraits()
        try:
            loaded, stages = open_any_generator(source) if source else self._open_unnamed(begun_with)
        except ModuleNotFoundError as error:
            if _is_for_pytorch(error):
                which = "this generator" if source else "the stopped run began with celeba-32, which"
                say(f"{which} needs PyTorch; --generator portraits does not")
            raise
        portrait_options_for(loaded, portraits)
        if built_in_generator(loaded.digest) is CELEBA_32:
            say(CELEBA_NOTICE)
        elif not isinstance(loaded, OnnxGenerator):
            warn_if_unfinished(loaded, None if source is None else Path(source))
        return loaded, stages

    def _open_unnamed(self, begun_with: str | None) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
        """Load the default generator, unless a stopped run began with celeba-32 and can continue with it."""
        from facechain.gan.faces.load_generator import DEFAULT_GENERATOR, open_any_generator
        from facechain.gan.faces.portrait_options import PortraitOptions
        from facechain.media.built_in_generators import CELEBA_32, built_in_generator

        if built_in_generator(begun_with) is CELEBA_32 and self.portraits() == PortraitOptions():
            say(f"using --generator {CELEBA_32.name}, because the stopped run began with it")
            return open_any_generator(CELEBA_32.name)
        return open_any_generator(DEFAULT_GENERATOR)

    def micro_batch_for(self, width: int, height: int, *, quiet: bool = False) -> int:
        """Return the micro-batch for images of this size. If the user gave none, it is lowered for large ones."""
        from facechain.gan.faces.generation import default_micro_batch

        lowered = default_micro_batch(width, height)
        if is_given("micro_batch") or lowered >= self.micro_batch:
            return self.micro_batch
        if not quiet:
            say_detail(
                f"using --micro-batch {lowered}, because images of {width}x{height} pixels need a lot of memory"
            )
        return lowered


def _is_for_pytorch(error: ModuleNotFoundError) -> bool:
    return (error.name or "").partition(".")[0] == "torch"


def is_given(parameter: str) -> bool:
    """Return whether the user gave an option of the running command, on the command line or in the environment."""
    return click.get_current_context().get_parameter_source(parameter) is not ParameterSource.DEFAULT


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
    """Add the options that choose a generator. The command receives them as `choice: GeneratorChoice`."""
    return add_options(
        bundle_options("choice", GeneratorChoice)(command),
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
