"""Opens the generator that a user chose. Importing this module loads neither NumPy nor PyTorch."""

import secrets
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from .messages import Messages

if TYPE_CHECKING:
    from facechain.gan.base.provenance_records import StageRecord
    from facechain.gan.models.checkpoints import LoadedGenerator
    from facechain.gan.models.generators.generation import AnyGenerator
    from facechain.gan.models.generators.portrait_options import PortraitOptions

CELEBA_NOTICE: Final = (
    "the celeba-32 generator is for non-commercial research only; --generator portraits makes larger faces that "
    "may be used commercially"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratorChoice:
    """A generator, by its name or path, and what it is to draw."""

    generator: str | None
    per_person: int
    restrictions: tuple[str, ...]
    device: str
    variety: str
    micro_batch: int | None = None
    """None stands for the default, which is lowered for large images and for small batches."""
    messages: Messages = field(default_factory=Messages)

    def portraits(self) -> PortraitOptions:
        from facechain.gan.models.generators.portrait_options import PortraitOptions

        return PortraitOptions.parse(self.restrictions, per_person=self.per_person, variety=self.variety)

    def open(self, begun_with: str | None = None) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
        """Load the generator and its records, and say if it is non-commercial or unfinished.

        `begun_with` is the SHA-256 in hex of a stopped run's generator, which goes before the default.
        """
        from facechain.gan.models.generators.generation import portrait_options_for
        from facechain.gan.models.generators.load_generator import open_any_generator
        from facechain.gan.models.generators.onnx_generator import OnnxGenerator
        from facechain.media.built_in_generators import CELEBA_32, built_in_generator

        source, portraits = self.generator, self.portraits()
        try:
            loaded, stages = open_any_generator(source) if source else self._open_unnamed(begun_with)
        except ModuleNotFoundError as error:
            if _is_for_pytorch(error):
                which = "this generator" if source else "the stopped run began with celeba-32, which"
                self.messages.note(f"{which} needs PyTorch; --generator portraits does not")
            raise
        portrait_options_for(loaded, portraits)
        if built_in_generator(loaded.digest) is CELEBA_32:
            self.messages.note(CELEBA_NOTICE)
        elif (
            source
            and not isinstance(loaded, OnnxGenerator)
            and (text := unfinished_warning(loaded, Path(source)))
        ):
            self.messages.note(text)
        return loaded, stages

    def _open_unnamed(self, begun_with: str | None) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
        """Load the default generator, unless a stopped run began with celeba-32 and can continue with it."""
        from facechain.gan.models.generators.load_generator import DEFAULT_GENERATOR, open_any_generator
        from facechain.gan.models.generators.portrait_options import PortraitOptions
        from facechain.media.built_in_generators import CELEBA_32, built_in_generator

        if built_in_generator(begun_with) is CELEBA_32 and self.portraits() == PortraitOptions():
            self.messages.note(f"using --generator {CELEBA_32.name}, because the stopped run began with it")
            return open_any_generator(CELEBA_32.name)
        return open_any_generator(DEFAULT_GENERATOR)

    def micro_batch_for(self, width: int, height: int, *, quiet: bool = False) -> int:
        """Return the micro-batch for images of this size. If the user gave none, it is lowered for large ones."""
        from facechain.gan.models.generators.generation import DEFAULT_MICRO_BATCH, default_micro_batch

        if self.micro_batch is not None:
            return self.micro_batch
        lowered = default_micro_batch(width, height)
        if lowered < DEFAULT_MICRO_BATCH and not quiet:
            self.messages.detail(
                f"using --micro-batch {lowered}, because images of {width}x{height} pixels need a lot of memory"
            )
        return lowered


def _is_for_pytorch(error: ModuleNotFoundError) -> bool:
    return (error.name or "").partition(".")[0] == "torch"


def batch_seed(given: str | None) -> bytes:
    """Return the 32-byte seed from which images are generated: parsed from `--seed`, or random if that was not given."""
    from facechain.gan.models.latents import parse_seed

    return secrets.token_bytes(32) if given is None else parse_seed(given)


def unfinished_warning(loaded: LoadedGenerator, checkpoint: Path) -> str | None:
    """Return a warning if the generator at `checkpoint` comes from a training run that was stopped early."""
    if not loaded.missing_images:
        return None
    from facechain.gan.models.checkpoints import checkpoint_folder, newest_state
    from facechain.gan.models.generators.load_generator import run_folder

    if loaded.config.privacy.active:
        from facechain.gan.training.dp.secret_noise import SecretFolder

        if SecretFolder.of(checkpoint).read() is None:
            return None  # the run cannot be resumed: its privacy budget is spent, or its folder is missing
    seen, all_images = loaded.images_seen, loaded.images_seen + loaded.missing_images
    newest = newest_state(run_folder(loaded.path))
    if newest is not None and newest.parent != checkpoint_folder(newest.parents[2], seen):
        return f"the generator is an earlier checkpoint: it has seen {seen:,} of {all_images:,} images"
    return (
        f"the generator's training is unfinished: it has seen {seen:,} of {all_images:,} images (continue with "
        "`facechain train --resume`)"
    )
