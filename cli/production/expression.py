"""`facechain expression` trains, evaluates and applies a classifier of seven facial expressions."""

import dataclasses
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.generator_options import (
    PRINTED,
    checkpoint_images_option,
    device_option,
    resnet_weights_option,
    show,
)
from facechain.cli.common.options import LongNameOption, examples, file_option, json_option, path_option
from facechain.cli.common.output import emit, say, say_warning, show_json
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import progress_bar
from facechain.cli.common.stop_signals import exit_code_of, showing_result, stop_on_signals
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.expression import (
    distribution_content,
    distribution_lines,
    headline,
    score_lines,
    scores_content,
    trained_classifier_lines,
)
from facechain.consensus.base.steps import Command, Step

from .training_advice import advising_to_resume, auto_resume_option, checkpoint_interval

if TYPE_CHECKING:
    from facechain.gan.models.expression.checkpoints import LoadedClassifier
    from facechain.gan.models.expression.config import ExpressionConfig
    from facechain.gan.models.expression.dataset import LabelledFaces
    from facechain.gan.models.expression.inference import Probabilities
    from facechain.gan.models.expression.predictions_file import ExpressionTable
    from facechain.gan.real_faces.reading_rules import ReadingRules
    from facechain.gan.research.expression.training_run import ExpressionResult, ExpressionRun

PRESETS = ("fer-wide", "fer-resnet", "fer-resnet-64", "fer-compact", "tiny")

classifier_option = path_option(
    "--classifier",
    exists=True,
    default=None,
    help="Classifier file or run folder. [default: the built-in classifier]",
)


@click.group()
def expression() -> None:
    """Recognise facial expressions.

    There are seven classes: angry, disgust, fear, happy, sad, surprise and neutral. The classifier describes
    what a face looks like, not what anyone feels. Accuracy can be measured only on labelled photographs, so
    for synthetic faces you get the distribution of the predictions.
    """


@expression.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--data", "--out", "--preset", "--images", "--resume", "--device", "--dry-run"],
        "Initial weights": ["--from", "--resnet-weights"],
        "Details of the run": [
            "--learning-rate",
            "--decay-share",
            "--seed",
            "--checkpoint-images",
            "--auto-resume",
        ],
    },
    epilog=examples(
        "facechain expression train --data fer2013.zip --out run",
        "facechain expression train --data fer2013.zip --out run --resume",
    ),
)
@path_option(
    "--data",
    required=True,
    help="Folder, zip archive or FER2013 table. The Training split is used for training, and PublicTest "
    "for choosing the best checkpoint.",
)
@path_option("--out", required=True, help="Run folder.")
@click.option("--preset", type=click.Choice(PRESETS), default=PRESETS[0], help="Network and recipe.")
@resnet_weights_option
@path_option(
    "--from",
    "parent",
    cls=LongNameOption,
    default=None,
    help="Start a new run from the weights of this classifier or run, which must have the same preset and "
    "data.",
)
@click.option(
    "--images",
    type=click.IntRange(1),
    default=None,
    help="Length of the run, in images shown. [default: the preset's]",
)
@click.option(
    "--decay-share",
    type=click.FloatRange(0, 1, min_open=True),
    default=None,
    help="Fraction of the run, at its end, during which the learning rate decays. [default: the preset's]",
)
@click.option(
    "--learning-rate",
    type=click.FloatRange(0, 1, min_open=True),
    default=None,
    help="Peak learning rate. [default: the preset's]",
)
@click.option("--seed", type=click.IntRange(0), default=0, help="Seed for initial weights, order and noise.")
@checkpoint_images_option
@click.option("--resume", is_flag=True, help="Continue from the newest checkpoint in --out.")
@auto_resume_option
@click.option("--dry-run", is_flag=True, help="Print the resolved configuration and stop.")
@device_option
@json_option
def train(
    *,
    data: Path,
    out: Path,
    preset: str,
    resnet_weights: Path | None,
    parent: Path | None,
    images: int | None,
    decay_share: float | None,
    learning_rate: float | None,
    seed: int,
    checkpoint_images: int,
    resume: bool,
    auto_resume: bool,
    dry_run: bool,
    device: str,
    as_json: bool,
) -> int:
    """Train a classifier of facial expressions.

    The command trains on the data set's "Training" split, and keeps the checkpoint that scores best on the
    "PublicTest" split. Without splits, it trains on all images but a tenth, which it uses to choose the checkpoint.

    With --resume, an interrupted run continues exactly as if it had never stopped. You can change --images
    and --decay-share as long as the learning rate has not begun to decay.
    """
    config = _resolve(
        preset, seed=seed, total_images=images, decay_share=decay_share, learning_rate=learning_rate
    )
    if dry_run:
        from facechain.gan.models.expression.config import to_json

        click.echo(to_json(config))
        return ExitCode.OK
    from facechain.gan.base.device import open_device
    from facechain.gan.models.expression.checkpoints import EXPRESSION_FILE
    from facechain.gan.real_faces.reading_rules import rules_to_train
    from facechain.gan.research.expression.training_run import ExpressionRun
    from facechain.gan.training.auto_resume import has_run_to_resume
    from facechain.gan.training.run_lock import lock_run_folder

    with advising_to_resume(out), ExitStack() as lock:
        where = open_device(device, bf16=config.bf16)
        if auto_resume:
            lock.enter_context(lock_run_folder(out))
            resume = resume or has_run_to_resume(out, results=(EXPRESSION_FILE,))
        rules = rules_to_train(out, resume=resume, parent=parent)
        faces = _load(data, config.classifier.resolution, for_training=True, rules=rules)
        if not auto_resume:  # only now, so that wrong data leaves no folder behind
            lock.enter_context(lock_run_folder(out))
        run = ExpressionRun(
            out,
            config=config,
            faces=faces,
            device=where,
            resume=resume,
            resnet_weights=resnet_weights,
            parent=parent,
        )
        counts = f"{len(run.training):,} faces for training, {len(run.selection):,} for selection"
        say(f"{preset}: {counts}; {where.name}")
        result = _run(run, checkpoint_interval(out, checkpoint_images, resume=resume))
    with showing_result(finished=result.finished):
        content = dataclasses.asdict(result) | {"classifier": str(result.classifier)}
        emit(content, as_json=as_json, lines=trained_classifier_lines(result))
    _warn_of_only_answer(result.only_answer)
    return exit_code_of(finished=result.finished, auto_resume=auto_resume)


def _warn_of_only_answer(answer: str | None) -> None:
    if answer is not None:
        say_warning(
            f'the classifier answers "{answer}" for every face, so its accuracy is only the share of that class. '
            "It needs more training or more faces"
        )


def _resolve(preset: str, *, seed: int, **given: float | None) -> ExpressionConfig:
    """Return the training settings for the expression classifier: the preset named `preset`, with the user's changes.

    `seed` always replaces the preset's seed. Each value in `given` replaces the setting of that name, unless
    it is None.
    """
    from facechain.gan.models.expression.config import find_preset

    changes: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
    return dataclasses.replace(find_preset(preset), seed=seed, **changes)


def _run(run: ExpressionRun, checkpoint_images: int) -> ExpressionResult:
    from facechain.gan.training.checkpoint_interval import save_checkpoint_interval

    save_checkpoint_interval(run.folder, checkpoint_images)
    with stop_on_signals() as stopped, progress_bar(run.config.total_images, "train") as advance:
        advance(run.trainer.images_seen)
        return run.run(on_step=advance, stop=stopped, checkpoint_images=checkpoint_images)


@expression.command(epilog=examples("facechain expression join wide/ resnet/ --out both.safetensors"))
@click.argument("classifiers", nargs=-1, required=True, type=PathType(exists=True))
@file_option("--out", required=True, help="File to write.")
@click.option(
    "--small", is_flag=True, help="Round the weights to 8 bits instead of 16, which halves the file size."
)
@json_option
def join(*, classifiers: tuple[Path, ...], out: Path, small: bool, as_json: bool) -> None:
    """Combine several classifiers into one that averages their predictions.

    CLASSIFIERS are files or run folders, trained on the same data. Networks from different presets complement
    each other best. The combined classifier takes as long to run as all of them together.
    """
    from facechain.gan.research.expression.ensemble import join_classifiers

    joined = join_classifiers(classifiers, out, small=small)
    networks = len(joined.module.members)
    show(
        {"classifier": str(out), "classifier_sha256": joined.digest.hex(), "networks": networks},
        as_json=as_json,
    )


@expression.command(
    epilog=examples(
        "facechain expression evaluate --data fer2013.zip --json",
        "facechain expression evaluate --data faces/ --classifier run/",
    )
)
@path_option(
    "--data",
    required=True,
    help="Labelled photographs: a folder, zip archive or FER2013 table. Classes are read from folder names "
    "or labels.csv.",
)
@click.option(
    "--usage",
    "usages",
    cls=LongNameOption,
    multiple=True,
    metavar="NAME",
    help="Use only images from this split. Repeatable. [default: all but Training]",
)
@classifier_option
@device_option
@json_option
def evaluate(
    *, data: Path, usages: tuple[str, ...], classifier: Path | None, device: str, as_json: bool
) -> None:
    """Score the classifier on labelled photographs.

    Images of any size are cropped to their central square, resized and converted to greyscale. The command
    prints accuracy with a Wilson interval, macro-F1 with a bootstrap interval, per-class scores and the
    confusion matrix. With --json, the result is a single line. Folders of synthetic faces are rejected,
    because they have no true labels.
    """
    from facechain.gan.models.expression.inference_inputs import is_produced
    from facechain.gan.real_faces.reading_rules import recorded_rules
    from facechain.gan.research.expression.accuracy_metrics import only_answer, score

    if data.exists() and is_produced(data):
        raise UsageError(
            f"{data} contains synthetic faces, which have no true expressions to evaluate against",
            advice=Step("use ", Command("facechain expression predict")),
        )
    loaded = _open_classifier(classifier)
    faces = _load(data, loaded.config.classifier.resolution, rules=recorded_rules(loaded.path.parent))
    say(f"found {_counts(faces.usage_counts())}; {_counts(faces.class_counts())}")
    chosen = _choose(faces, usages)
    probabilities = _predict(loaded, chosen, device)
    scores = score(probabilities, chosen.labels)
    _warn_of_only_answer(only_answer(scores.confusion))
    content = scores_content(scores, chosen, loaded) | _without_copies(faces, chosen, probabilities)
    if as_json:
        show_json(content)  # on one line, so that a script can read the last line of output
        return
    emit(content, as_json=False, lines=score_lines(scores, content))


def _without_copies(
    faces: LabelledFaces, chosen: LabelledFaces, probabilities: Probabilities
) -> dict[str, Any]:
    """Score the expression classifier again, without the test images that are exact copies of training images.

    Such copies make the score look too good. `faces` is the whole data set, and `chosen` is the part that was
    evaluated.

    Returns {} if no evaluated image is a copy, if all are, or if training images were evaluated too.
    """
    from facechain.gan.models.expression.dataset import TRAINING
    from facechain.gan.research.expression.accuracy_metrics import score

    fresh = ~chosen.copies_of(faces.of_usage(TRAINING))
    if fresh.all() or not fresh.any() or TRAINING in chosen.usages:
        return {}
    return {"without_training_copies": headline(score(probabilities[fresh], chosen.labels[fresh]))}


def _choose(faces: LabelledFaces, usages: tuple[str, ...]) -> LabelledFaces:
    from facechain.gan.models.expression.labels import TRAINING, USAGES, usage_of

    counts = faces.usage_counts()
    wanted = tuple(map(usage_of, usages)) or tuple(name for name in counts if name != TRAINING)
    chosen = faces.of_usage(*wanted)
    if len(chosen) == 0:
        raise UsageError(
            f"no images have the usage {' or '.join(wanted)}" if wanted else "all images are for training",
            advice=f"use --usage to choose from {_counts(counts)}" if wanted else "add --usage Training",
        )
    left_out = {name: count for name, count in counts.items() if name not in wanted}
    if left_out:
        say(f"left out: {_counts(left_out)} (choose with --usage)")
    if unknown := len(chosen) - len(chosen.of_usage(*USAGES.values())):
        say(
            f"{unknown:,} images have no known usage; if the classifier was trained on them, the score is "
            "inflated"
        )
    return chosen


def _counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{count:,} {name or 'without usage'}" for name, count in counts.items())


@expression.command(
    epilog=examples(
        "facechain expression predict face.png",
        "facechain expression predict faces/ --out expressions.jsonl",
        "facechain expression predict batch/ --annotate --json",
    )
)
@click.argument("images", nargs=-1, required=True, type=PathType(exists=True))
@file_option("--out", default=None, help="File to write, with one line of JSON per image.")
@click.option("--annotate", is_flag=True, help="Write expressions.jsonl into the batch folder IMAGES.")
@classifier_option
@device_option
@json_option
def predict(
    *,
    images: tuple[Path, ...],
    out: Path | None,
    annotate: bool,
    classifier: Path | None,
    device: str,
    as_json: bool,
) -> None:
    """Predict the expressions in IMAGES, and print their distribution.

    IMAGES are image files, folders, zip archives or batch folders. Any labels are ignored. The command
    prints each class's share and confidence with 95% intervals.
    """
    from facechain.gan.models.expression.annotate_batch_folder import check_matches_manifest
    from facechain.gan.models.expression.inference_inputs import framing_warning, open_images
    from facechain.gan.models.expression.predictions_file import make_table, write_table

    target = _annotation_path(images) if annotate else None
    loaded = _open_classifier(classifier)
    with progress_bar(None, "decode") as advance:
        faces = open_images(images, resolution=loaded.config.classifier.resolution, progress=advance)
    PRINTED.census(faces.source, faces.census)
    if warning := framing_warning(faces):
        say_warning(warning)
    if target is not None:
        check_matches_manifest(images[0], faces)
    table = make_table(
        faces.names, faces.file_hashes, _predict(loaded, faces, device), classifier=loaded.digest
    )
    for path in (out, target):
        if path is not None:
            write_table(path, table)
    _show_table(table, [str(path) for path in (out, target) if path is not None], as_json=as_json)


@expression.command(
    "show", epilog=examples("facechain expression show batch/", "facechain expression show e.jsonl --json")
)
@click.argument("table", metavar="PATH", type=PathType(exists=True))
@json_option
def show_table(*, table: Path, as_json: bool) -> None:
    """Check a file of predictions and summarise it.

    PATH is a file from `predict`, or a batch folder whose expressions.jsonl covers exactly the images of that
    batch.
    """
    from facechain.gan.models.expression.annotate_batch_folder import read_annotation
    from facechain.gan.models.expression.predictions_file import read_table

    predictions = read_annotation(table) if table.is_dir() else read_table(table)
    _show_table(predictions, [], as_json=as_json)


def _annotation_path(images: tuple[Path, ...]) -> Path:
    from facechain.gan.models.expression.inference_inputs import is_batch
    from facechain.media.dataset.layout import EXPRESSIONS_FILE

    if len(images) != 1 or not is_batch(images[0]):
        raise UsageError(f"--annotate needs exactly one batch folder, not {' '.join(map(str, images))}")
    return images[0] / EXPRESSIONS_FILE


def _show_table(table: ExpressionTable, written: list[str], *, as_json: bool) -> None:
    from facechain.gan.research.expression.distribution import distribution

    summary = distribution(table.probabilities())
    content = distribution_content(summary, table.classifier, written)
    emit(content, as_json=as_json, lines=distribution_lines(summary, content))


def _open_classifier(path: Path | None) -> LoadedClassifier:
    from facechain.gan.models.expression.checkpoints import load_classifier

    return load_classifier(path)


def _load(
    path: Path, resolution: int, *, rules: ReadingRules | None, for_training: bool = False
) -> LabelledFaces:
    from facechain.gan.models.expression.dataset import open_faces, with_selection
    from facechain.gan.real_faces.reading_rules import LATEST_RULES
    from facechain.media.privacy.known_images import KnownImages

    with progress_bar(None, "decode") as advance:
        faces = open_faces(
            path,
            resolution=resolution,
            progress=lambda _: advance(1),
            rules=rules or LATEST_RULES,
            memory=KnownImages(),
        )
    if for_training:
        faces = with_selection(faces)
    PRINTED.census(path.name, faces.census)
    return faces


def _predict(loaded: LoadedClassifier, faces: LabelledFaces, device: str) -> Probabilities:
    from facechain.gan.base.device import open_device
    from facechain.gan.models.expression.inference import predict as probabilities_of

    with progress_bar(len(faces), "predict") as advance:
        return probabilities_of(
            loaded.module, faces.images, open_device(device, bf16=False), on_images=advance
        )
