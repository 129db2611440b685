"""`facechain evaluate` measures a generator's image quality and speed, with confidence intervals."""

import os
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from facechain.cli.common.generator_options import (
    device_option,
    evaluation_holdout_option,
    generator_option,
    load_faces,
    resnet_weights_option,
)
from facechain.cli.common.options import (
    LongNameOption,
    add_options,
    examples,
    file_option,
    folder_option,
    is_default,
    json_option,
    path_option,
)
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.progress import bars, progress_bar
from facechain.cli.errors import UsageError, changed_command
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.evaluation import evaluation_lines
from facechain.consensus.base.steps import Step

from .next_steps import RunSteps, run_of, say_next

if TYPE_CHECKING:
    from facechain.gan.base.device import Device
    from facechain.gan.measuring.metrics.evaluate import Evaluation, EvaluationOptions
    from facechain.gan.measuring.metrics.extractors import FeatureNetwork
    from facechain.gan.models.generators.generation import AnyGenerator
    from facechain.gan.real_faces.datasets import FaceSet

NETWORKS = ("efficientnet-lite0", "inception", "dlib-face", "resnet18", "dinov2", "inception-torchvision")


def _generator_options(command: Callable[..., object]) -> Callable[..., object]:
    return add_options(command, generator_option("celeba-32"))


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--generator", "--images", "--data", "--count", "--network", "--out", "--device"],
        "Measurement": ["--distances", "--holdout-share", "--rounds", "--seed", "--beside", "--verbose"],
        "Weights": [
            "--inception-weights",
            "--torchvision-weights",
            "--resnet-weights",
            "--dinov2-weights",
        ],
    },
    epilog=examples(
        "facechain evaluate --generator run --data faces.zip --out run",
        "facechain evaluate --images batch --data faces.zip --out measured",
        "facechain evaluate --data faces.zip --count 2000 --network inception-torchvision",
    ),
)
@_generator_options
@path_option(
    "--images",
    exists=True,
    help="Measure a batch, a fetched set, or any folder or zip of synthetic faces instead of a generator. The result "
    "is never registered.",
)
@path_option(
    "--data",
    exists=True,
    required=True,
    help="The training data set, labelled by identity. Generated faces are compared with its held-out "
    "people.",
)
@click.option(
    "--count",
    type=click.IntRange(10),
    default=5_000,
    help="Number of faces to generate or to take from --images, and the most real faces to compare them with.",
)
@click.option(
    "--network",
    "names",
    cls=LongNameOption,
    type=click.Choice(NETWORKS),
    multiple=True,
    default=NETWORKS[:1],
    help="Feature network. Both Inception networks give an FID and an Inception score, but only "
    "'inception' uses the canonical weights. Repeatable.",
)
@file_option(
    "--inception-weights",
    exists=True,
    help="The 2015 Inception weights, as converted by torch-fidelity. [default: torch's cache; never "
    "downloaded]",
)
@file_option(
    "--torchvision-weights",
    exists=True,
    help="A copy of model.safetensors from timm/inception_v3.tv_in1k, for inception-torchvision. [default: "
    "downloaded from huggingface.co]",
)
@evaluation_holdout_option
@click.option(
    "--rounds",
    type=click.IntRange(0),
    default=5,
    help="Number of resamples for a Fréchet distance's confidence interval.",
)
@click.option("--seed", type=click.IntRange(0), default=0, help="Seed for latents, pairs and resamples.")
@click.option(
    "--distances/--no-distances",
    default=True,
    help="Whether to measure distances in a feature network. With --no-distances, you get only the discriminator's "
    "accuracy, pixel statistics and speed.",
)
@folder_option(
    "--beside",
    exists=True,
    help="Output folder of an earlier evaluation of this generator. Any figures that are not measured again are "
    "carried over.",
)
@path_option(
    "--out",
    help="Folder for evaluation.json and its charts. Only an evaluation in the generator's own run folder is registered with its next batch, and that of a private run only with --disclose measurements.",
)
@resnet_weights_option
@folder_option(
    "--dinov2-weights",
    exists=True,
    help="Folder with config.json and model.safetensors from facebook/dinov2-small. [default: downloaded "
    "from huggingface.co]",
)
@device_option
@click.option(
    "--verbose", "-v", is_flag=True, help="Show every figure, including pixel statistics and speed."
)
@json_option
def evaluate(
    *,
    generator: str | None,
    data: Path,
    count: int,
    names: tuple[str, ...],
    inception_weights: Path | None,
    resnet_weights: Path | None,
    dinov2_weights: Path | None,
    holdout_share: float,
    rounds: int,
    seed: int,
    distances: bool,
    beside: Path | None,
    out: Path | None,
    device: str,
    as_json: bool,
    torchvision_weights: Path | None = None,
    images: Path | None = None,
    verbose: bool = False,
) -> None:
    """Measure a generator or a set of images against held-out people.

    The command compares generated faces with photographs of people who were left out of training. For each
    chosen feature network, such as Inception, it reports distances, precision and recall, beside the same figures for
    real training faces. With --verbose, it also shows pixel statistics, speed and, if the run folder has the training
    state, the discriminator's accuracy.
    """
    from facechain.gan.base.device import open_device
    from facechain.gan.measuring.metrics.evaluate import EvaluationOptions
    from facechain.gan.measuring.metrics.extractors import open_network
    from facechain.gan.measuring.metrics.merge_evaluations import read_earlier

    if images is not None:
        _check_options_for_images(has_generator=generator is not None, beside=beside, out=out)
    earlier = None if beside is None else read_earlier(beside)
    files = {
        "inception_weights": inception_weights,
        "resnet_weights": resnet_weights,
        "dinov2_weights": dinov2_weights,
        "torchvision_weights": torchvision_weights,
    }
    where = open_device(device, bf16=False)
    asked = dict.fromkeys(names) if distances else ()
    request = _Request(
        data=data,
        networks=[open_network(name, **files, device=where.torch_device) for name in asked],
        options=EvaluationOptions(count=count, seed=seed, rounds=rounds, holdout_share=holdout_share),
        device=where,
        device_option=device,
        out=out,
        beside=beside,
        as_json=as_json,
        verbose=verbose,
    )
    if images is None:
        _evaluate_generator(generator or "celeba-32", request, earlier)
    else:
        _evaluate_images(images, request)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    """The options that an evaluation of a generator shares with one of images."""

    data: Path
    networks: list[FeatureNetwork]
    options: EvaluationOptions
    device: Device
    device_option: str
    out: Path | None
    beside: Path | None
    as_json: bool
    verbose: bool

    def show(self, result: Evaluation, subject: str) -> None:
        lines = evaluation_lines(result, subject, verbose=self.verbose)
        emit(result.to_json(), as_json=self.as_json, lines=lines)


def _evaluate_generator(source: str | Path, request: _Request, earlier: dict[str, Any] | None) -> None:
    from facechain.gan.base.provenance_records import write_stages
    from facechain.gan.measuring.metrics import evaluate as evaluation
    from facechain.gan.measuring.metrics.merge_evaluations import (
        check_out_folder,
        is_registered_from,
        join_earlier,
        read_earlier,
    )
    from facechain.gan.models.generators.load_generator import (
        open_any_generator,
        records_of,
        rules_of_generator,
    )
    from facechain.gan.models.generators.measurements import (
        check_not_replaced,
        open_measurement_folder,
        with_measurements,
    )
    from facechain.gan.models.generators.training_framing import framed_as_in_training
    from facechain.gan.training.collapse import Distinctness
    from facechain.gan.training.run_verdict import FEW_FACES
    from facechain.media.dataset.layout import STAGE_FILE
    from facechain.media.dataset.stage_records import extend
    from facechain.system.files.locks import take_turn

    data, out, (loaded, stages) = request.data, request.out, open_any_generator(source)
    if out is not None:
        check_out_folder(out, loaded)
    as_read = load_faces(data, loaded.width, people=loaded.people, rules=rules_of_generator(loaded))
    share = _held_out_share(loaded, as_read, request.options.holdout_share, earlier)
    faces = framed_as_in_training(data, as_read, loaded, stages)
    with bars() as report:
        result = evaluation.evaluate(
            loaded,
            faces,
            request.networks,
            options=replace(request.options, holdout_share=share),
            device=request.device,
            on_progress=report,
            open_secret=_secret,
        )
    written = out
    with nullcontext() if out is None else take_turn(out):  # other commands may have added results meanwhile
        if out is not None and is_registered_from(out, loaded):
            check_not_replaced(loaded)
            written = open_measurement_folder(out, loaded)
        if request.beside is not None:
            result = join_earlier(result, read_earlier(request.beside), on_warning=say_warning)
        if written is not None:
            stages = with_measurements(loaded, records_of(loaded))
            document = evaluation.write_evaluation(result, written)
            write_stages(written, extend(stages, evaluation.evaluation_record(result, document, stages)))
    request.show(result, f"the generator {source} (SHA-256 {loaded.digest.hex()[:12]})")
    if warning := evaluation.framing_warning(result.generated, loaded, faces):
        say_warning(warning)
    if Distinctness.of(result.generated).is_low(Distinctness.of(result.unseen)):
        say_warning(FEW_FACES)
    if written is not None:
        say(f"written: {written / evaluation.REPORT_FILE}, {written / STAGE_FILE}")
    say(_registration(source, loaded, out))
    _say_next_step(source, loaded, as_read, request)


def _registration(source: str | Path, loaded: AnyGenerator, out: Path | None) -> str:
    """Say whether an evaluation in `out` will be registered, and if not, how to get one that is."""
    from facechain.gan.measuring.metrics.merge_evaluations import is_registered_from
    from facechain.gan.models.generators.load_generator import file_format
    from facechain.gan.training.training_data import TrainingData
    from facechain.media.built_in_generators import built_in_generator

    is_private, folder = TrainingData.of(loaded).is_private, loaded.path.parent
    caution = "Its figures come from real faces" + (", and ε does not cover them" if is_private else "")
    if out is not None and is_registered_from(out, loaded):
        generator = source if out.resolve() == folder.resolve() else out
        when = "only if you pass --disclose measurements for a batch" if is_private else "with the next batch"
        return f"this evaluation will be registered {when} of {generator}. {caution}"
    start = f"this evaluation of {source} will not be registered"
    if built_in_generator(loaded.digest) and not Path(source).exists():
        return f"{start}, because a built-in generator's batches have only the records that come with it"
    if loaded.path.stem != "generator":
        return (
            f"{start}. To register one, save the file as generator.{file_format(loaded)} in a folder of its own, and "
            "pass that folder to both --generator and --out"
        )
    if is_private:  # a command would invite it
        return f"{start}. {caution}"
    return Step(f"{start}. To register one with the next batch, ", changed_command({"--out": str(folder)}))


def _say_next_step(source: str | Path, loaded: AnyGenerator, faces: FaceSet, request: _Request) -> None:
    from facechain.consensus.enums_and_permissions import StageType
    from facechain.gan.base.provenance_records import find_label
    from facechain.gan.measuring.run_commands import RunCommands, unused_path
    from facechain.gan.models.generators.load_generator import BUILT_IN, records_of
    from facechain.gan.models.generators.measurements import with_measurements
    from facechain.gan.training.training_data import TrainingData

    known, run = TrainingData.of(loaded), run_of(loaded)
    is_built_in = isinstance(source, str) and source in BUILT_IN
    commands = RunCommands(
        generator=source if is_built_in else run or Path(source),
        data=None if known.is_other(faces) else request.data,
        is_private=known.is_private,
        device=request.device_option,
    )
    out = unused_path(commands.sibling("-batch"))
    if is_built_in or commands.data is None:
        say_next(Step("to make a batch, run ", commands.produce(out)))
    else:
        steps = RunSteps.of(commands, faces, people=loaded.people, holdout_share=known.holdout_share or 0)
        needs_report = (
            run is not None
            and find_label(with_measurements(loaded, records_of(loaded)), StageType.PRIVACY) is None
        )
        say_next(steps.privacy_report() if needs_report else steps.batch())


def _check_options_for_images(*, has_generator: bool, beside: Path | None, out: Path | None) -> None:
    from facechain.gan.measuring.metrics.evaluate_images import check_unregistered_folder

    if has_generator:
        raise UsageError("--images and --generator cannot be used together", advice="use only one of them")
    if beside is not None:
        raise UsageError(
            "--beside merges evaluations of one generator, so it cannot be used with --images",
            advice="leave it out, and repeat --network to measure with several networks",
        )
    if out is not None:
        check_unregistered_folder(out)


def _evaluate_images(images: Path, request: _Request) -> None:
    from facechain.gan.measuring.metrics.evaluate import REPORT_FILE, warning_of_framing, write_evaluation
    from facechain.gan.measuring.metrics.evaluate_images import ImageSample, evaluate_images
    from facechain.gan.measuring.run_commands import command, unused_path
    from facechain.gan.real_faces.framing_check import framing_difference

    options = request.options
    with progress_bar(None, "decode") as advance:
        sample = ImageSample.open(images, options.count, advance)
    as_read = load_faces(request.data, sample.side, rules=sample.reading_rules)
    split = sample.recorded_split(sample.framed_alike(request.data, as_read))
    faces = split.faces
    if (share := split.share) is not None:
        asked = None if is_default("holdout_share") else options.holdout_share
        options = replace(options, holdout_share=min(share, share if asked is None else asked))
        _warn_if_lowered(asked, options.holdout_share)
    with bars() as report:
        result = evaluate_images(
            sample,
            faces,
            request.networks,
            options=options,
            device=request.device,
            on_progress=report,
            open_secret=_secret,
        )
    if request.out is not None:
        write_evaluation(result, request.out)
    request.show(
        result, f"the {sample.available:,} images in {images}, at {sample.side}x{sample.side} pixels"
    )
    if warning := warning_of_framing(framing_difference([faces.images], sample.images)):
        say_warning(warning)
    if not split.is_confirmed:
        say("facechain cannot tell whether the generator of these images was trained on the held-out people")
    if request.out is not None:
        say(f"written: {request.out / REPORT_FILE}")
    say(
        "an evaluation of images is never registered. To register one, evaluate their generator with --generator"
    )
    if sample.has_one_size:  # `cluster` accepts no others
        out = unused_path(Path(f"{images.resolve().stem}-clusters"))
        cluster = command("cluster", "--images", images, "--out", out)
        say_next(Step("to see what kinds of faces the set has, run ", cluster))


def _secret() -> bytes:
    """Return the author's secret for salts. It stays in the data directory, because --out may be published."""
    from facechain.media.dataset.seed_store import SeedStore
    from facechain.node.settings.run_as_data_dir_owner import acting_for_owner
    from facechain.system.data_dir import DATA_DIR_VARIABLE, DataDir, default_data_dir

    named = os.environ.get(DATA_DIR_VARIABLE)
    data_dir = DataDir(root=Path(named).expanduser() if named else default_data_dir())
    with acting_for_owner(data_dir.root):
        return SeedStore(folder=data_dir.seeds).label_secret()


def _held_out_share(
    loaded: AnyGenerator, faces: FaceSet, share: float, earlier: dict[str, Any] | None
) -> float:
    """Return the share of people to compare with, and warn if it is not the one that the user typed."""
    from facechain.gan.measuring.metrics.merge_evaluations import earlier_share
    from facechain.gan.training.training_data import TrainingData

    asked = None if is_default("holdout_share") else share
    limit = partial(TrainingData.of(loaded).share_to_hold_out, faces, default=share)
    if asked is None and earlier is not None:
        asked = earlier_share(earlier, limit)
    chosen = limit(asked)
    _warn_if_lowered(asked, chosen)
    return chosen


def _warn_if_lowered(asked: float | None, chosen: float) -> None:
    if asked is not None and chosen != asked:
        say_warning(
            f"--holdout-share was lowered to the run's value of {chosen:g}, because the generator was "
            "trained on everyone else"
        )
