"""Options and output shared by the commands that train generators and produce faces.

Importing this module does not import torch.
"""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.gan.producing.messages import Messages
from facechain.gan.producing.options import BatchOptions
from facechain.media.portraits.options import PortraitOptions

from .options import LongNameOption, add_options, bundle_options, file_option, is_default
from .output import emit, facts, plain, say, say_detail
from .path_types import PATH_OR_TEXT
from .progress import progress_bar

if TYPE_CHECKING:
    from facechain.gan.real_faces.datasets import FaceSet
    from facechain.gan.real_faces.identities import PeopleRule
    from facechain.gan.real_faces.reading_rules import ReadingRules

DEVICES: Final = ("auto", "cpu", "cuda")
PRINTED: Final = Messages(note=say, detail=say_detail)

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
_CHOICE_OPTIONS: Final = ("generator", "per_person", "restrictions", "variety", "micro_batch", "seed")


def _choice(*, generator: str | None, micro_batch: int, seed: str | None, **portraits: Any) -> BatchOptions:
    return BatchOptions(
        generator=generator,
        micro_batch=0 if is_default("micro_batch") else micro_batch,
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


def load_faces(
    path: Path,
    resolution: int | None,
    *,
    people: PeopleRule | None = None,
    rules: ReadingRules | None = None,
    quiet: bool = False,
    remembers: bool = True,
) -> FaceSet:
    """Load a data set of real faces. Unless `quiet`, show a progress bar and report which images were skipped.

    By default, the loader guesses whether each subfolder holds the images of one person. If `people` is
    `TABLES_OR_FOLDERS`, it takes that for granted. `rules` are those of an existing training run; by default the
    latest apply. With `remembers`, the faces are remembered as real.
    """
    from facechain.gan.real_faces.datasets import open_dataset, remember_real
    from facechain.gan.real_faces.identities import PeopleRule
    from facechain.gan.real_faces.reading_rules import LATEST_RULES

    with progress_bar(None, "decode", quiet=quiet) as advance:
        faces = open_dataset(
            path,
            resolution=resolution,
            progress=lambda _: advance(1),
            rules=rules or LATEST_RULES,
            as_real=True,
        )
    if remembers:
        remember_real(faces)
    if people is PeopleRule.TABLES_OR_FOLDERS:
        faces = faces.named_by(people)
    if not quiet:
        PRINTED.census(faces.source, faces.census)
    return faces


def show(result: dict[str, object], *, as_json: bool) -> None:
    """Print a result as one JSON object, or as one line for each key and value."""
    emit(
        result,
        as_json=as_json,
        lines=facts([(key.replace("_", " "), plain(value)) for key, value in result.items()]),
    )
