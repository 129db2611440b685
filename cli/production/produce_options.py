"""The options of `facechain produce`, and how they become the options and the settings of a producer."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.common.certificate_options import MarkSigner, mark_signer_options, open_marker
from facechain.cli.common.clustering_options import clustering_options
from facechain.cli.common.generator_options import PRINTED, generator_choice_options, seed_option
from facechain.cli.common.key_files_and_passphrases import ledger_key_info
from facechain.cli.common.options import (
    LongNameOption,
    add_options,
    api_option,
    bundle_options,
    data_dir_option,
    file_option,
    is_default,
    json_option,
    passphrase_file_option,
    path_option,
    usual_key_option,
    wait_options,
)
from facechain.cli.common.output import say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.questions import yes_option
from facechain.cli.common.ray_options import EngineOptions, engine_options
from facechain.cli.common.submit_image_batch import (
    target_options,
)
from facechain.cli.common.submit_options import (
    disclose_option,
    model_options,
    replaces_option,
    title_option,
    verbose_receipt_option,
)
from facechain.cli.common.watermark_options import WatermarkChoice, watermark_options
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL
from facechain.client.submitting.request import SubmitRequest
from facechain.gan.producing.options import (
    DEFAULT_COUNT,
    FALSE_MATCH_RATE,
    HOLDOUT_SHARE,
    BatchOptions,
    ProducerSettings,
)
from facechain.node.settings.known_network import known_network

from .producer_node import (
    schedule_options,
)

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from facechain.media.marks.marker import Marker
    from facechain.system.data_dir import DataDir


def _options(
    *, choice: BatchOptions, count: int, faces: Path | None, watermark: WatermarkChoice, **given: Any
) -> BatchOptions:
    return replace(
        choice,
        count=0 if is_default("count") else count,
        reference=faces,
        watermarks=watermark.open(),
        **given,
    )


def _request(*, no_objects: bool, **given: Any) -> SubmitRequest:
    return SubmitRequest(key_name="", upload=not no_objects, **given)


def of_one_batch(options: BatchOptions, replaces: str | None) -> dict[str, bool]:
    """Map each option that a producer that keeps running cannot use to whether the user gave it."""
    return {
        "--seed": bool(options.seed),
        "--first": options.first > 0,
        "--images": bool(options.images),
        "--replaces": replaces is not None,
    }


def producer_settings(
    data_dir: DataDir, cluster: EngineOptions, *, device: str, store_url: str | None, api: str | None
) -> ProducerSettings:
    """Return the settings of a producer that knows the outbox. The node at `api` is asked about the seed."""
    from facechain.client.submitting.checks.public_names import with_public_names
    from facechain.client.submitting.outbox.seed_uses import uses_before_producing
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.client.submitting.upkeep.folder_draft import draft_of_folder

    outbox = Outbox.of(data_dir)
    return ProducerSettings(
        data_dir=data_dir,
        device=device,
        workers=cluster.workers,
        is_on_ray=cluster.engine == "ray",
        ray_address=cluster.ray_address,
        store_url=store_url,
        submitted_uses=partial(uses_before_producing, data_dir, api),
        find_submitted=partial(draft_of_folder, outbox),
        rename=partial(with_public_names, outbox, known_network(data_dir)),
        messages=PRINTED,
    )


def with_marker(
    options: BatchOptions, signer: MarkSigner, data_dir: DataDir, key: str | None
) -> BatchOptions:
    """Add Content Credentials to a batch. They name the network, the author's key and the generator."""
    from facechain.media.marks.manifest_builder import Origin

    def open_for(weights: bytes | None) -> AbstractContextManager[Marker]:
        author = None if key is None else ledger_key_info(data_dir, key).public
        origin = Origin(
            network=known_network(data_dir), author=author, generator=weights, model=options.model
        )
        return open_marker(signer, origin, data_dir, options.watermarks)

    return replace(options, open_marker=open_for)


def check_options(
    batch: BatchOptions, request: SubmitRequest, *, submit: bool, key: str | None, data_dir: DataDir
) -> None:
    """Reject an unusable signing key or a malformed --model-statement, before time is spent on generating images."""
    from facechain.media.dataset.stage_records import is_statement_id

    if submit and key is not None:
        ledger_key_info(data_dir, key)
    if not request.upload and not submit:
        say_warning("the folder does not record --no-objects, so pass it again when you submit the batch")
    elif not request.upload and (batch.publish_labels or request.encrypt):
        kept = "the encrypted files" if request.encrypt else "the labels"
        say_warning(f"--no-objects also keeps {kept} off the node until you submit the folder without it")
    if not request.upload and submit and batch.publish_model:
        say_warning("--no-objects also keeps the model off the node until you submit the folder without it")
    if (model_statement := batch.model_statement) is not None and not is_statement_id(model_statement):
        raise UsageError(f"--model-statement must be 64 lower-case hex digits, not {model_statement!r}")


SECTIONS: Final = {
    USUAL: [
        "--title",
        "--generator",
        "--count",
        "--with",
        "--per-person",
        "--variety",
        "--out",
        "--key",
        "--wait",
        "--seed",
    ],
    "Keep running": ["--every", "--batches", "--keep"],
    "Generator": [
        "--device",
        "--first",
        "--micro-batch",
        "--model-statement",
    ],
    "Your own faces or model": [
        "--images",
        "--folders-are-people",
        "--model",
        "--model-version",
        "--model-weights",
        "--terms",
    ],
    "Release filter": [
        "--reference",
        "--filter",
        "--recognizer",
        "--false-match-rate",
        "--holdout-share",
    ],
    "Clusters": [
        "--clusters",
        "--cluster-by",
        "--framing",
        "--detector",
        "--k-min-cluster-size",
        "--small-clusters",
        "--cluster-backend",
    ],
    "Marks": [
        "--mark",
        "--watermark",
        "--trustmark-models",
        "--certificate",
        "--certificate-key",
        "--sign-command",
        "--time-stamp",
    ],
    "Privacy": ["--private", "--encrypt", "--publish-labels", "--publish-model", "--disclose"],
    "Ray": ["--engine", "--workers", "--ray-address"],
    "Node and storage": [
        "--submit",
        "--replaces",
        "--yes",
        "--api",
        "--timeout",
        "--passphrase-file",
        "--store",
        "--no-objects",
        "--verbose",
    ],
}
"""The sections of the help page."""

_BATCH_OPTIONS: Final = (
    *("choice", "images", "folders_are_people", "model", "terms", "model_statement", "count", "first"),
    *("faces", "filter_kind", "false_match_rate", "holdout_share", "recognizer", "clustering"),
    *("watermark", "expression", "publish_labels", "publish_model", "title", "disclose"),
)
_OPTIONS: Final = (
    click.option(
        "--count",
        type=click.IntRange(1),
        default=DEFAULT_COUNT,
        help="Number of images in the batch. With --images, the default is all of them.",
    ),
    click.option(
        "--first",
        type=click.IntRange(0),
        default=0,
        help="Generator index at which to start. To add new people to a batch, pass its --seed and the 'next "
        "first' value from its --verbose or --json output.",
    ),
    path_option(
        "--out",
        help="Batch folder to write. With --every or --batches, the parent folder of all batches.  [default: "
        "named after --title]",
    ),
    title_option,
    replaces_option,
    disclose_option,
    yes_option,
    schedule_options,
    generator_choice_options,
    path_option(
        "--images",
        exists=True,
        default=None,
        help="Use the faces in this folder or zip archive, made by --model, instead of generating any. The "
        "images must all be the same size.",
    ),
    click.option(
        "--folders-are-people/--no-folders-are-people",
        default=None,
        help="Whether each subfolder of --images is one person, if no table identifies the people. [default: "
        "guessed from the folder names]",
    ),
    model_options,
    click.option(
        "--terms",
        metavar="TEXT",
        help="Terms of use for your own model's images. The terms are recorded on the chain.",
    ),
    clustering_options,
    path_option(
        "--reference",
        "faces",
        exists=True,
        cls=LongNameOption,
        default=None,
        help="Real faces for the release filter, which drops faces that are too close to one of them. No face or "
        "embedding is saved. [default: the data that your own generator learned without differential privacy]",
    ),
    click.option(
        "--false-match-rate",
        type=float,
        default=FALSE_MATCH_RATE,
        help="Fraction of pairs of different people that the release filter may mistake for a match.",
    ),
    click.option(
        "--holdout-share",
        type=click.FloatRange(0, 0.9),
        default=HOLDOUT_SHARE,
        help="Fraction of people used to calibrate the release filter's threshold. The filter still compares "
        "against all faces.",
    ),
    click.option(
        "--filter",
        "filter_kind",
        cls=LongNameOption,
        type=click.Choice(("pixels", "face", "none")),
        default="pixels",
        help="How the release filter compares images. 'pixels' finds copies of a photograph. 'face' is slower "
        "and better at recognising other images of the same person, but misses noisy copies; it requires "
        "the 'face' extra. 'none' goes on without the training data.",
    ),
    file_option(
        "--recognizer",
        exists=True,
        default=None,
        help="Your own face recogniser, as an ArcFace-style ONNX file. The release filter uses it to compare "
        "people, and compares pixels only to find copies. Faces are located with --detector.",
    ),
    click.option(
        "--store",
        "store_url",
        metavar="FOLDER|URL",
        type=PATH_OR_TEXT,
        cls=LongNameOption,
        default=None,
        help="Folder or URL in which to store the images. [default: the 'images' folder in the data directory]",
    ),
    click.option(
        "--expression",
        is_flag=True,
        help="Write each face's predicted expression into the batch folder (expressions.jsonl). The predictions "
        "are not recorded on the chain.",
    ),
    click.option(
        "--mark",
        "is_marked",
        cls=LongNameOption,
        is_flag=True,
        help="Add Content Credentials to each image before it is registered. Requires the 'c2pa' extra.",
    ),
    watermark_options(
        "Add an invisible watermark that points to the registration: facechain's own, or Adobe's with "
        "'trustmark'. Images must be at least 256 pixels on each side."
    ),
    mark_signer_options,
    engine_options(
        "Number of micro-batches to generate at once. [default: based on the CPUs or GPUs of this machine or "
        "the Ray cluster]",
        note=" The workers use GPUs only with --device cuda.",
    ),
    click.option(
        "--private",
        is_flag=True,
        help="Keep the seed and the perceptual hashes off the chain, and upload no images. A --seed that does not look random is refused.",
    ),
    click.option(
        "--encrypt",
        is_flag=True,
        help="Like --private, but upload the images in encrypted form, for viewers you choose.",
    ),
    click.option(
        "--publish-labels",
        is_flag=True,
        help="Let your node serve the labels from --images and --expression, including people's names but not "
        "the 'source' column. Not available for private batches.",
    ),
    click.option(
        "--publish-model",
        is_flag=True,
        help="Let your node serve your generator file, so that anyone can regenerate the images, even erased "
        "ones. Without differential privacy, the file can reveal the training faces. Not available for "
        "private batches.",
    ),
    click.option(
        "--model-statement",
        metavar="HEX",
        default=None,
        help="Id of the model's training stage, if it is already on the chain.",
    ),
    click.option(
        "--no-objects",
        is_flag=True,
        help="Do not upload any files. Anyone can still fetch public portraits, because they can be "
        "regenerated. With --keep, other public batches are refused.",
    ),
    click.option("--submit/--no-submit", default=True, help="Sign and send the batch to a node."),
    usual_key_option,
    passphrase_file_option,
    api_option,
    wait_options,
    data_dir_option,
    seed_option,
    verbose_receipt_option,
    json_option,
    bundle_options("options", _options, *_BATCH_OPTIONS),
    bundle_options("request", _request, "no_objects", "private", "encrypt", "yes"),
    target_options,
)
"""The decorators that declare the options, and bundle most of them."""


def produce_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add all options of `facechain produce` to its function."""
    return add_options(command, *_OPTIONS)
