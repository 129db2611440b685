"""`facechain produce` generates or reads, filters, clusters, stores and registers a batch of faces."""

from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from ...media.system.resources import usable_cores
from ...node.interpreter_tuning import tuned_interpreter
from ..common.certificate_options import mark_signer_options, open_marker
from ..common.clustering_options import clustering_options, fit_default_clusters
from ..common.declared_model_options import model_options
from ..common.generator_choice import generator_choice_options
from ..common.generator_options import batch_seed, evaluation_holdout_option, load_faces, seed_option
from ..common.key_files_and_passphrases import ledger_key_info
from ..common.options import (
    LongNameOption,
    api_option,
    bundle_options,
    data_dir_option,
    examples,
    json_option,
    passphrase_file_option,
    path_option,
    wait_options,
)
from ..common.output import emit, facts, say
from ..common.progress import bars
from ..common.ray_options import EngineOptions, engine_options
from ..common.submit_image_batch import SubmissionTarget, submit_batch_folder, target_options
from ..common.watermark_options import WatermarkCommand, watermark_options
from ..errors import UsageError
from ..help_pages import USUAL
from ..output_formatting.submission import receipt_lines
from .image_source import ImageSource, SourceOptions

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager

    from ...gan.batch.engine import Engine
    from ...gan.batch.imagestore import ImageStore
    from ...gan.batch.produce import ProducedBatch
    from ...gan.batch.provenance import ProduceOptions
    from ...gan.batch.ray_engine import RayWork
    from ...gan.batch.release_filter import ReferenceFilter
    from ...gan.clusters.clustering import ClusteringOptions
    from ...media.marks.marker import Marker
    from ...media.watermark.interface import Watermarks
    from ...node.client.submitting.batch_splitting_and_receipts import SubmissionReceipt
    from ...node.settings.data_dir import DataDir
    from ..common.certificate_options import MarkSigner
    from ..common.watermark_options import WatermarkChoice

STORE_FOLDER = "images"
CLUSTERING_SEED = "0"
"""Seeds the clustering of a batch that has no seed of its own, as it does by default in `facechain cluster`."""
GUESSABLE_SEED = (
    "this --seed can be guessed. The chain shows a hash of the seed, so anyone can test guesses, and then "
    "generate all images of this private batch if they have the generator. Leave out --seed to get a random one"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _FilterOptions:
    """The options for rejecting generated images that resemble a real training face.

    `faces` is the path of the training data set. With None, no image is rejected.
    """

    faces: Path | None
    filter_kind: str
    false_match_rate: float
    holdout_share: float

    def __post_init__(self) -> None:
        if self.faces is None and self.filter_kind != "pixels":
            raise UsageError(
                f"--filter {self.filter_kind} has no faces to compare with. Name the training set with --reference FACES."
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class _BatchOptions:
    """The options that define the batch of images: its size, seed and clustering, and whether it is private."""

    count: int
    seed: str | None
    clustering: "ClusteringOptions"
    private: bool
    encrypt: bool
    model_statement: str | None

    def options(self, source: ImageSource, *, has_seed: bool) -> "ProduceOptions":
        """Convert these options to `ProduceOptions`. If the batch has a seed and none was given, a random one is drawn."""
        from ...gan.batch.provenance import ProduceOptions

        return ProduceOptions(
            count=source.count(self.count),
            seed=batch_seed(CLUSTERING_SEED if self.seed is None and not has_seed else self.seed),
            micro_batch=source.micro_batch,
            portraits=source.portraits,
            clustering=self.clustering,
            public=not (self.private or self.encrypt),
            model_statement=self.model_statement,
        )

    def warn_of_seed(self) -> list[str]:
        """Print a warning if the batch is to stay private but its seed is not random. Return the printed warnings."""
        from ...gan.model.latents import looks_random

        if (self.private or self.encrypt) and self.seed is not None and not looks_random(self.seed):
            say(f"warning: {GUESSABLE_SEED}")
            return [GUESSABLE_SEED]
        return []


@click.command(
    cls=WatermarkCommand,
    sections={
        USUAL: ["--generator", "--count", "--out", "--key", "--wait", "--submit", "--seed", "--device"],
        "Generator": ["--per-person", "--with", "--checkpoint", "--micro-batch", "--model-statement"],
        "Faces or a model of your own": [
            "--images",
            "--model",
            "--model-version",
            "--model-weights",
            "--terms",
        ],
        "Release filter": ["--reference", "--filter", "--false-match-rate", "--holdout-share"],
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
        "Privacy": ["--private", "--encrypt"],
        "Ray": ["--engine", "--workers", "--ray-address"],
        "Node and storage": ["--api", "--timeout", "--passphrase-file", "--store"],
    },
    epilog=examples(
        "facechain produce --generator portraits --count 1000 --out batch/ --key alice --wait 1",
        "facechain produce --generator run/ --reference faces.zip --out batch/ --no-submit",
        "facechain produce --images faces/ --model my-model --mark --out batch/ --key alice",
    ),
)
@click.option(
    "--count",
    type=click.IntRange(1),
    default=1_000,
    help="Number of images in the batch. With --images, the default is all of them.",
)
@path_option("--out", required=True, help="Batch folder to write.")
@generator_choice_options
@path_option(
    "--images",
    exists=True,
    default=None,
    help="Instead of generating, take the faces of this folder or zip archive, which --model made. They must have "
    "one size.",
)
@model_options
@click.option(
    "--terms", metavar="TEXT", help="Terms of use of your own model's images. They go on the chain."
)
@clustering_options
@path_option(
    "--reference",
    "faces",
    exists=True,
    cls=LongNameOption,
    default=None,
    help="The generator's training data set. It turns on the release filter, which drops faces that are too "
    "close to a training face. Nothing computed from it is saved.",
)
@click.option(
    "--false-match-rate",
    type=float,
    default=1e-5,
    help="Share of pairs of different people that the release filter may take for a match.",
)
@evaluation_holdout_option
@click.option(
    "--filter",
    "filter_kind",
    cls=LongNameOption,
    type=click.Choice(("pixels", "face")),
    default="pixels",
    help="How the release filter compares: 'pixels' finds copies of a photograph; 'face' is slower and recognises "
    "more other images of the same person, but misses noisy copies (extra 'face').",
)
@click.option(
    "--store",
    "store_url",
    metavar="FOLDER|URL",
    cls=LongNameOption,
    default=None,
    help="Folder or URL in which to store the images. [default: the folder 'images' in the data directory]",
)
@click.option(
    "--expression",
    is_flag=True,
    help="Write each face's predicted expression into the batch folder (expressions.jsonl). It stays off the chain.",
)
@click.option(
    "--mark",
    "is_marked",
    cls=LongNameOption,
    is_flag=True,
    help="Add Content Credentials to each image before it is registered. Needs the extra 'c2pa'.",
)
@watermark_options(
    "Add an invisible watermark that leads to the registration: facechain's own, or Adobe's with 'trustmark'. Needs "
    "images of at least 256 pixels a side."
)
@mark_signer_options
@engine_options("Ray workers. [default: one per processor]", note=" They use GPUs only with --device cuda.")
@click.option(
    "--private",
    is_flag=True,
    help="Keep the seed and the perceptual hashes off the chain, and upload no images. Do not choose a --seed: anyone who guesses it can generate the images.",
)
@click.option(
    "--encrypt",
    is_flag=True,
    help="As --private, and upload the images encrypted, for viewers that you choose.",
)
@click.option(
    "--model-statement",
    metavar="HEX",
    default=None,
    help="Id of the model's training stage, if it is already on the chain.",
)
@click.option("--submit/--no-submit", default=True, help="Sign and send the batch to a node.")
@click.option(
    "--key",
    default=None,
    metavar="NAME",
    envvar="FACECHAIN_KEY",
    help="Key to sign with: its name, or the path of a key file. Not needed with --no-submit.",
)
@passphrase_file_option
@api_option
@wait_options
@data_dir_option
@seed_option
@json_option
@bundle_options("asked", _BatchOptions)
@bundle_options("reference", _FilterOptions)
@bundle_options("origin", SourceOptions)
@target_options
@tuned_interpreter()  # tunes the interpreter for torch's and scikit-learn's many objects, and for two threads
def produce(
    *,
    asked: _BatchOptions,
    out: Path,
    reference: _FilterOptions,
    store_url: str | None,
    cluster: EngineOptions,
    expression: bool,
    is_marked: bool,
    watermark: "WatermarkChoice",
    mark_signer: "MarkSigner",
    submit: bool,
    key: str | None,
    target: SubmissionTarget,
    wait: int,
    origin: SourceOptions,
    as_json: bool,
) -> None:
    """Generate, filter, cluster and register a batch of faces.

    The faces come from a generator, or with --images from another program. The batch is first written to a
    folder. If the node is down, send it later with `facechain submit --batch`.
    """
    from ...gan.batch.imagestore import ImageStore
    from ...gan.batch.produce import produce as make_batch

    _check_options(model_statement=asked.model_statement, submit=submit, key=key, data_dir=target.data_dir)
    watermarks = watermark.open()
    store = ImageStore(store_url or str(target.data_dir.root / STORE_FOLDER))
    source = origin.open(is_model_registered=asked.model_statement is not None)
    has_seed, is_on_ray = source.generator is not None or watermarks is not None, cluster.engine == "ray"
    annotate = _annotator("cpu" if is_on_ray else source.device) if expression else lambda _: None
    options, warnings = asked.options(source, has_seed=has_seed), asked.warn_of_seed() if has_seed else []
    marking = _marker(mark_signer, source, target.data_dir, key, watermarks) if is_marked else nullcontext()
    with marking as mark:
        release_filter = _release_filter(reference, source, warnings)
        work = _ray_work(source, options, store, reference, release_filter) if is_on_ray else None
        with bars() as report, _engine(work, cluster) as engine:
            batch = make_batch(
                out,
                loaded=source.loaded,
                model_stages=source.stages,
                options=options,
                device=source.device,
                release_filter=release_filter,
                store=store,
                engine=engine,
                on_progress=report,
                annotate=annotate,
                mark=mark,
                watermarks=watermarks,
                fit_clusters=fit_default_clusters,
            )
    receipt = None
    if submit and key:
        receipt = submit_batch_folder(out, key=key, target=target, wait=wait, encrypt=asked.encrypt)
    seed = options.seed if has_seed else None
    _report(batch, seed, receipt, warnings, has_watermarks=bool(watermarks), as_json=as_json)


def _marker(
    signer: "MarkSigner",
    source: ImageSource,
    data_dir: "DataDir",
    key: str | None,
    watermarks: "Watermarks | None",
) -> "AbstractContextManager[Marker]":
    """Open the object that adds signed Content Credentials (a C2PA manifest) to each generated image.

    The manifests name the network, the author's key and the generator.
    """
    from ...media.marks.manifest_builder import Origin
    from ...node.client.submitting.statement_signing import known_network

    author = None if key is None else ledger_key_info(data_dir, key).public
    weights = None if source.generator is None else source.generator.digest
    origin = Origin(network=known_network(data_dir), author=author, generator=weights, model=source.model)
    return open_marker(signer, origin, data_dir, watermarks)


def _annotator(device: str) -> "Callable[[Path], object]":
    """Return a function that predicts the facial expression of each image in a batch folder, and saves them there.

    The classifier is loaded now, so that a failure to load it comes before any image is generated.
    """
    from ...gan.device import open_device
    from ...gan.expression.annotate_batch_folder import annotate_batch
    from ...gan.expression.checkpoints import load_classifier

    classifier, where = load_classifier(None), open_device(device, bf16=False)
    return lambda folder: {
        "expression": [image.expression for image in annotate_batch(folder, classifier, where).images]
    }


def _report(
    batch: "ProducedBatch",
    seed: bytes | None,
    receipt: "SubmissionReceipt | None",
    warnings: list[str],
    *,
    has_watermarks: bool,
    as_json: bool,
) -> None:
    if has_watermarks and batch.without_watermark:
        say(f"{batch.without_watermark} images carry no watermark: their texture is too dense")
    result: dict[str, object] = {
        "batch": str(batch.path),
        "images": batch.count,
        "clusters": batch.clusters,
        "filter": batch.filter,
        "rejected": batch.rejected,
        "duplicates_removed": batch.duplicates,
        "withheld": batch.withheld,
        "without_watermark": batch.without_watermark,
        "seed": None if seed is None else seed.hex(),
    }
    labels = {"batch": "folder", "filter": "release filter"}
    lines = facts(
        (labels.get(name, name.replace("_", " ")), text)
        for name, text in result.items()
        if text is not None and (has_watermarks or name != "without_watermark")
    )
    if receipt is not None:
        result["receipt"] = receipt.to_json()
        lines += ["", *receipt_lines(receipt)]
    emit({**result, "terms": batch.terms, "warnings": warnings}, as_json=as_json, lines=lines)


def _check_options(
    *, model_statement: str | None, submit: bool, key: str | None, data_dir: "DataDir"
) -> None:
    """Reject a missing signing key or a malformed --model-statement, before time is spent on generating images."""
    from ...gan.provenance_records import is_statement_id

    if submit and key is None:
        raise UsageError("no key to sign with", advice="add --key NAME, or --no-submit")
    if submit and key is not None:
        ledger_key_info(data_dir, key)
    if model_statement is not None and not is_statement_id(model_statement):
        raise UsageError(f"--model-statement must be 64 lower-case hex digits, not {model_statement!r}")


def _release_filter(
    reference: _FilterOptions, source: ImageSource, warnings: list[str]
) -> "ReferenceFilter | None":
    """Build the filter that rejects generated faces which resemble a real training face.

    Returns None if the user gave no training faces. Any warning about the filter is printed and appended to
    `warnings`.
    """
    if reference.faces is None:
        say(
            "no --reference is given, so the faces are not compared with real people: the batch will name no "
            "release filter"
        )
        return None
    from ...consensus.audit.privacy_claims import UNNAMED
    from ...gan.batch.build_release_filter import calibrate_filter, reference_resolution
    from ...gan.data.face_framing import framed_like_portraits
    from ...gan.faces.generation import draws_portraits

    loaded = source.loaded
    resolution = reference_resolution(min(loaded.width, loaded.height), reference.filter_kind)
    faces = load_faces(reference.faces, resolution, people=loaded.people)
    if draws_portraits(loaded):
        faces = framed_like_portraits(reference.faces, faces)
    release_filter = calibrate_filter(
        faces,
        holdout_share=reference.holdout_share,
        false_match_rate=reference.false_match_rate,
        kind=reference.filter_kind,
        people=loaded.people,
    )
    if caveat := release_filter.facts().get(UNNAMED):
        warnings.append(f"release filter: {caveat}")
        say(f"warning: {warnings[-1]}")
    return release_filter


def _ray_work(
    source: ImageSource,
    options: "ProduceOptions",
    store: "ImageStore",
    reference: _FilterOptions,
    release_filter: "ReferenceFilter | None",
) -> "RayWork":
    """Return the job description that the workers of a Ray cluster need to generate a batch of images.

    It has only paths and settings. Each worker loads the generator and the real faces itself.
    """
    from ...gan.batch.build_release_filter import open_reference_filter
    from ...gan.batch.ray_engine import RayWork
    from ...gan.faces.generation import draws_portraits

    loaded, make_filter = source.generator, None
    if loaded is None:
        raise UsageError("--engine ray runs a generator, and --images has none", advice="leave out --engine")
    if reference.faces is not None:
        make_filter = partial(
            open_reference_filter,
            reference.faces.resolve(),
            resolution=min(loaded.width, loaded.height),
            holdout_share=reference.holdout_share,
            false_match_rate=reference.false_match_rate,
            kind=reference.filter_kind,
            people=loaded.people,
            is_for_portraits=draws_portraits(loaded),
        )
    return RayWork(
        generator=loaded.path.resolve(),
        digest=loaded.digest,
        seed=options.seed,
        micro_batch=options.micro_batch,
        make_filter=make_filter,
        store_url=store.url if "://" in store.url else str(Path(store.url).resolve()),
        reference_digest=None if release_filter is None else release_filter.reference_digest,
        device="cuda" if source.device == "cuda" else "cpu",
        portraits=options.portraits,
    )


@contextmanager
def _engine(work: "RayWork | None", cluster: EngineOptions) -> "Iterator[Engine | None]":
    """Yield an engine that generates the images of `work` on a Ray cluster, which is joined or started for it.

    If `work` is None, yield None, so that the images are generated in this process.
    """
    if work is None:
        yield None
        return

    from ...gan.batch.ray_engine import RayEngine
    from ...media.workers.ray_cluster import connected

    count = cluster.workers or usable_cores()
    with connected(workers=count, address=cluster.ray_address):
        yield RayEngine(work, workers=count)
