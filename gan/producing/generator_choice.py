"""Opens the generator that a user chose, and says what the user should know about it."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.gan.models.generators.generation import (
    DEFAULT_MICRO_BATCH,
    AnyGenerator,
    default_micro_batch,
    portrait_options_for,
)
from facechain.gan.models.generators.load_generator import DEFAULT_GENERATOR, open_any_generator, run_folder
from facechain.gan.models.generators.onnx_generator import OnnxGenerator
from facechain.media.built_in_generators import CELEBA_32, built_in_generator
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.portraits.options import PortraitOptions

from .messages import Messages
from .options import BatchOptions

if TYPE_CHECKING:
    from facechain.gan.models.checkpoints import LoadedGenerator

CELEBA_NOTICE: Final = (
    "the celeba-32 generator is for non-commercial research only; --generator portraits makes larger faces that "
    "may be used commercially"
)


def open_chosen_generator(
    options: BatchOptions, messages: Messages, begun_with: str | None = None
) -> tuple[AnyGenerator, tuple[StageRecord, ...]]:
    """Load the generator and its records, and say if it is non-commercial or unfinished.

    `begun_with` is the SHA-256 in hex of a stopped run's generator. If that is celeba-32, it replaces the default.
    """
    name = options.generator
    if (
        not name
        and built_in_generator(begun_with) is CELEBA_32
        and options.portraits in {None, PortraitOptions()}
    ):
        messages.note(f"using --generator {CELEBA_32.name}, because the stopped run began with it")
        name = CELEBA_32.name
    try:
        loaded, stages = open_any_generator(name or DEFAULT_GENERATOR)
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] == "torch":
            which = "this generator" if options.generator else "the stopped run began with celeba-32, which"
            messages.note(f"{which} needs PyTorch; --generator portraits does not")
        raise
    portrait_options_for(loaded, options.portraits)
    if built_in_generator(loaded.digest) is CELEBA_32:
        messages.note(CELEBA_NOTICE)
    elif name and not isinstance(loaded, OnnxGenerator) and (text := _unfinished_warning(loaded, Path(name))):
        messages.note(text)
    return loaded, stages


def with_micro_batch(options: BatchOptions, width: int, height: int, messages: Messages) -> BatchOptions:
    """Return the options with a micro-batch for images of this size. The default is lowered for large ones."""
    if options.micro_batch:
        return options
    lowered = default_micro_batch(width, height)
    if lowered < DEFAULT_MICRO_BATCH and options.images is None:
        messages.detail(
            f"using --micro-batch {lowered}, because images of {width}x{height} pixels need a lot of memory"
        )
    return replace(options, micro_batch=lowered)


def _unfinished_warning(loaded: LoadedGenerator, checkpoint: Path) -> str | None:
    """Return a warning if the generator at `checkpoint` comes from a training run that was stopped early."""
    if not loaded.missing_images:
        return None
    from facechain.gan.models.checkpoints import checkpoint_folder, newest_state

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
