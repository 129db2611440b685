"""The options of `facechain produce`, and how they become the settings of a producer."""

from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.common.certificate_options import mark_signer_options, open_marker
from facechain.cli.common.clustering_options import clustering_options
from facechain.cli.common.declared_model_options import model_options
from facechain.cli.common.generator_choice import generator_choice_options, is_given
from facechain.cli.common.generator_options import seed_option
from facechain.cli.common.key_files_and_passphrases import ledger_key_info
from facechain.cli.common.options import (
    LongNameOption,
    add_options,
    api_option,
    bundle_options,
    data_dir_option,
    file_option,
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
    replaces_option,
    title_option,
    verbose_receipt_option,
)
from facechain.cli.common.watermark_options import watermark_options
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL
from facechain.client.submitting.request import SubmitRequest
from facechain.gan.producing.producer_options import (
    DEFAULT_COUNT,
    FALSE_MATCH_RATE,
    HOLDOUT_SHARE,
    BatchOptions,
    FilterOptions,
    SourceOptions,
    producer_setup,
)
from facechain.node.settings.known_network import known_network

from .producer_node import (
    schedule_options,
)

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from facechain.cli.common.certificate_options import MarkSigner
    from facechain.cli.common.watermark_options import WatermarkChoice
    from facechain.gan.producing.producer_setup import ProducerSetup
    from facechain.gan.producing.source import BatchSource
    from facechain.media.marks.marker import Marker
    from facechain.media.watermark.interface import Watermarks
    from facechain.system.data_dir import DataDir


@dataclass(frozen=True, slots=True, kw_only=True)
class SubmittedBatchOptions(BatchOptions):
    """The options of a batch, with those that only its submission needs."""

    no_objects: bool
    replaces: str | None = None
    yes: bool = False

    def request(self, key: str, wait: int) -> SubmitRequest:
        return SubmitRequest(
            key_name=key,
            wait=int(wait),
            encrypt=self.encrypt,
            private=self.private,
            upload=not self.no_objects,
            title=self.title,
            disclose=self.disclose,
            yes=self.yes,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerOptions:
    """All options that say how batches are made."""

    batch: SubmittedBatchOptions
    origin: SourceOptions
    reference: FilterOptions
    store_url: str | None
    cluster: EngineOptions
    expression: bool
    is_marked: bool
    watermark: WatermarkChoice
    mark_signer: MarkSigner

    def of_one_batch(self) -> dict[str, bool]:
        """Map each option that applies only to a single batch to whether the user gave it.

        A producer that runs in rounds cannot use these options.
        """
        return {
            "--seed": self.batch.seed is not None,
            "--first": self.batch.first > 0,
            "--images": bool(self.origin.images),
            "--replaces": self.batch.replaces is not None,
        }

    def setup(
        self, data_dir: DataDir, key: str | None, *, api: str | None, begun_with: str | None
    ) -> ProducerSetup:
        """Open the source of the images, and return the producer's settings.

        `begun_with` is the SHA-256 of the generator of a stopped run. The node at `api` is asked about the seed.
        """
        from facechain.client.submitting.checks.public_names import with_public_names
        from facechain.client.submitting.outbox.seed_uses import uses_before_producing
        from facechain.client.submitting.outbox.store import Outbox
        from facechain.client.submitting.upkeep.folder_draft import draft_of_folder

        outbox, watermarks = Outbox.of(data_dir), self.watermark.open()
        setup = producer_setup(
            data_dir,
            self.batch,
            self.origin,
            self.reference,
            store_url=self.store_url,
            begun_with=begun_with,
            rename=partial(with_public_names, outbox, known_network(data_dir)),
        )
        marker = partial(_marker, self.mark_signer, setup.source, data_dir, key, watermarks)
        return replace(
            setup,
            predicts_expressions=self.expression,
            open_marker=marker if self.is_marked else None,
            watermarks=watermarks,
            is_on_ray=self.cluster.engine == "ray",
            ray_address=self.cluster.ray_address,
            workers=self.cluster.workers,
            submitted_uses=partial(uses_before_producing, data_dir, api),
            find_submitted=partial(draft_of_folder, outbox),
        )


def _batch(*, count: int, **options: Any) -> SubmittedBatchOptions:
    return SubmittedBatchOptions(count=count if is_given("count") else None, **options)


def _marker(
    signer: MarkSigner,
    source: BatchSource,
    data_dir: DataDir,
    key: str | None,
    watermarks: Watermarks | None,
) -> AbstractContextManager[Marker]:
    """Open the object that adds signed Content Credentials (a C2PA manifest) to each generated image.

    The manifests name the network, the author's key and the generator.
    """
    from facechain.media.marks.manifest_builder import Origin

    author = None if key is None else ledger_key_info(data_dir, key).public
    weights = None if source.generator is None else source.generator.digest
    origin = Origin(network=known_network(data_dir), author=author, generator=weights, model=source.model)
    return open_marker(signer, origin, data_dir, watermarks)


def check_options(batch: SubmittedBatchOptions, *, submit: bool, key: str | None, data_dir: DataDir) -> None:
    """Reject an unusable signing key or a malformed --model-statement, before time is spent on generating images."""
    from facechain.gan.base.provenance_records import is_statement_id

    if submit and key is not None:
        ledger_key_info(data_dir, key)
    if batch.no_objects and not submit:
        say_warning("the folder does not record --no-objects, so pass it again when you submit the batch")
    elif batch.no_objects and (batch.publish_labels or batch.encrypt):
        kept = "the encrypted files" if batch.encrypt else "the labels"
        say_warning(f"--no-objects also withholds {kept} until you submit the folder without it")
    if batch.no_objects and submit and batch.publish_model:
        say_warning("--no-objects also withholds the model until you submit the folder without it")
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
        type=click.Choice(("pixels", "face")),
        default="pixels",
        help="How the release filter compares images. 'pixels' finds copies of a photograph. 'face' is slower "
        "and better at recognising other images of the same person, but misses noisy copies; it requires "
        "the 'face' extra.",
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
    bundle_options("batch", _batch, *(field.name for field in fields(SubmittedBatchOptions))),
    bundle_options("reference", FilterOptions),
    bundle_options("origin", SourceOptions),
    bundle_options("options", ProducerOptions),
    target_options,
)
"""The decorators that declare the options, and bundle most of them into `ProducerOptions`."""


def produce_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add all options of `facechain produce` to its function."""
    return add_options(command, *_OPTIONS)
