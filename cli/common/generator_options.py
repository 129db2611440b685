"""Options and output shared by the commands that train generators and produce faces.

Importing this module does not import torch.
"""

import secrets
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from .options import file_option
from .output import emit, facts, plain, say, say_detail
from .progress import progress_bar

if TYPE_CHECKING:
    from facechain.gan.data.datasets import FaceSet
    from facechain.gan.data.identities import PeopleRule
    from facechain.gan.data.ingest_statistics import IngestStatistics
    from facechain.gan.data.reading_rules import ReadingRules
    from facechain.gan.model.checkpoints import LoadedGenerator

DEVICES: Final = ("auto", "cpu", "cuda")

resnet_weights_option = file_option(
    "--resnet-weights",
    exists=True,
    default=None,
    help="Local copy of model.safetensors from timm/resnet18.a1_in1k, used when ResNet-18 is needed. [default: "
    "downloaded from huggingface.co]",
)
device_option = click.option(
    "--device",
    type=click.Choice(DEVICES),
    default="auto",
    help="Device to run on. auto uses a GPU if one is available.",
)
seed_option = click.option(
    "--seed",
    default=None,
    help="Seed for the batch: 64 hex digits or any text. [default: random]",
)
micro_batch_option = click.option(
    "--micro-batch",
    type=click.IntRange(1),
    default=64,
    help="Number of images to generate at a time. This affects rounding, so it is recorded on the chain. The "
    "default is reduced for images over 128 pixels a side, and when `produce` makes only a few portraits.",
)
training_holdout_option = click.option(
    "--holdout-share",
    type=click.FloatRange(0, 0.9),
    default=0.125,
    help="Fraction of people to hold out from training.",
)
evaluation_holdout_option = click.option(
    "--holdout-share",
    type=click.FloatRange(0, 0.9),
    default=0.125,
    help="Fraction of people to hold out. If the training run recorded this fraction, that value is both the "
    "default and the maximum.",
)
folders_are_people_option = click.option(
    "--folders-are-people",
    is_flag=True,
    help="Treat each folder as the images of a different person. A labels.csv file overrides this. [default: "
    "guessed from the folder names]",
)
checkpoint_images_option = click.option(
    "--checkpoint-images",
    type=click.IntRange(1),
    default=50_000,
    help="Number of images between checkpoints.",
)


def batch_seed(given: str | None) -> bytes:
    """Return the 32-byte seed from which images are generated: parsed from `--seed`, or random if that was not given."""
    from facechain.gan.model.latents import parse_seed

    return secrets.token_bytes(32) if given is None else parse_seed(given)


def load_faces(
    path: Path,
    resolution: int | None,
    *,
    people: "PeopleRule | None" = None,
    rules: "ReadingRules | None" = None,
    quiet: bool = False,
) -> "FaceSet":
    """Load a data set of face images. Unless `quiet`, show a progress bar and report which images were skipped.

    By default, the loader guesses whether each subfolder holds the images of one person. If `people` is
    `TABLES_OR_FOLDERS`, it takes that for granted. `rules` are those of an existing training run; by default the
    latest apply.
    """
    from facechain.gan.data.datasets import open_dataset
    from facechain.gan.data.identities import PeopleRule
    from facechain.gan.data.reading_rules import LATEST_RULES

    with progress_bar(None, "decode", quiet=quiet) as advance:
        faces = open_dataset(
            path, resolution=resolution, progress=lambda _: advance(1), rules=rules or LATEST_RULES
        )
    if people is PeopleRule.TABLES_OR_FOLDERS:
        faces = faces.named_by(people)
    if not quiet:
        report_ingest_statistics(faces.source, faces.census)
    return faces


def warn_if_unfinished(loaded: "LoadedGenerator", checkpoint: Path | None) -> None:
    """Warn if the generator at `checkpoint` comes from a training run that was stopped early."""
    if checkpoint is None or not loaded.missing_images:
        return
    from facechain.gan.faces.load_generator import run_folder
    from facechain.gan.model.checkpoints import checkpoint_folder, newest_state

    if loaded.config.privacy.active:
        from facechain.gan.training.dp.secret_noise import SecretFolder

        if SecretFolder.of(checkpoint).read() is None:
            return  # the run cannot be resumed: its privacy budget is spent, or its folder is missing
    seen, all_images = loaded.images_seen, loaded.images_seen + loaded.missing_images
    newest = newest_state(run_folder(loaded.path))
    if newest is not None and newest.parent != checkpoint_folder(newest.parents[2], seen):
        say(f"the generator is an earlier checkpoint: it has seen {seen:,} of {all_images:,} images")
        return
    say(
        f"the generator's training is unfinished: it has seen {seen:,} of {all_images:,} images (continue with "
        "`facechain train --resume`)"
    )


def report_ingest_statistics(source: str, census: "IngestStatistics") -> None:
    """Report on stderr how many images of a data set were used, and how many were skipped and why."""
    summary, *remarks = census.lines()
    (say if census.left_out else say_detail)(f"{source}: {summary}")
    for line in remarks:
        say(f"{source}: {line}")


def show(result: dict[str, object], *, as_json: bool) -> None:
    """Print a result as one JSON object, or as one line for each key and value."""
    emit(
        result,
        as_json=as_json,
        lines=facts([(key.replace("_", " "), plain(value)) for key, value in result.items()]),
    )
