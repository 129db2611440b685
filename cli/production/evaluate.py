"""`facechain evaluate` measures a generator's image quality and speed, with confidence intervals."""

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from facechain.cli.common.generator_choice import generator_name_options, named_generator
from facechain.cli.common.generator_options import (
    device_option,
    evaluation_holdout_option,
    load_faces,
    resnet_weights_option,
)
from facechain.cli.common.options import (
    LongNameOption,
    add_options,
    examples,
    file_option,
    folder_option,
    json_option,
    path_option,
)
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.progress import bars
from facechain.cli.help_pages import USUAL, SectionedCommand

if TYPE_CHECKING:
    from facechain.gan.data.datasets import FaceSet
    from facechain.gan.faces.generation import AnyGenerator
    from facechain.gan.metrics.evaluate import Evaluation

NETWORKS = ("efficientnet-lite0", "inception", "dlib-face", "resnet18", "dinov2", "inception-torchvision")


def _generator_options(command: Callable[..., object]) -> Callable[..., object]:
    return add_options(command, *generator_name_options("celeba-32"))


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--generator", "--data", "--count", "--network", "--out", "--device"],
        "Measurement": ["--distances", "--holdout-share", "--rounds", "--seed", "--beside"],
        "Weights": [
            "--checkpoint",
            "--inception-weights",
            "--torchvision-weights",
            "--resnet-weights",
            "--dinov2-weights",
        ],
    },
    epilog=examples(
        "facechain evaluate --data faces.zip --count 5000",
        "facechain evaluate --generator run/ --data faces.zip --count 2000 --network dinov2",
        "facechain evaluate --data faces.zip --count 2000 --network inception-torchvision",
    ),
)
@_generator_options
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
    help="Number of faces to generate, and of real faces to compare them with.",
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
@path_option("--out", help="Folder for evaluation.json and its charts.")
@resnet_weights_option
@folder_option(
    "--dinov2-weights",
    exists=True,
    help="Folder with config.json and model.safetensors from facebook/dinov2-small. [default: downloaded "
    "from huggingface.co]",
)
@device_option
@json_option
def evaluate(
    *,
    generator: str | None,
    checkpoint: Path | None,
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
) -> None:
    """Measure the quality of a generator against held-out people.

    The command compares generated faces with photographs of people who were left out of training. For each
    chosen feature network, such as Inception, it reports distances, precision and recall. It also reports
    pixel statistics, speed and, if the run folder has the training state, the discriminator's accuracy. The
    same figures for real training faces are printed for comparison.
    """
    from facechain.gan.device import open_device
    from facechain.gan.faces.load_generator import DEFAULT_GENERATOR, open_any_generator, rules_of_generator
    from facechain.gan.faces.training_framing import framed_as_in_training
    from facechain.gan.metrics import evaluate as evaluation
    from facechain.gan.metrics.extractors import open_network
    from facechain.gan.metrics.merge_evaluations import check_out_folder, join_earlier, read_earlier
    from facechain.gan.provenance_records import extend, write_stages
    from facechain.media.dataset.layout import STAGE_FILE

    earlier = None if beside is None else read_earlier(beside)
    asked = dict.fromkeys(names) if distances else ()
    files = {
        "inception_weights": inception_weights,
        "resnet_weights": resnet_weights,
        "dinov2_weights": dinov2_weights,
    }
    where = open_device(device, bf16=False)
    networks = [
        open_network(name, **files, torchvision_weights=torchvision_weights, device=where.torch_device)
        for name in asked
    ]
    loaded, stages = open_any_generator(named_generator(generator, checkpoint) or DEFAULT_GENERATOR)
    if out is not None:
        check_out_folder(out, loaded)
    faces = load_faces(data, loaded.width, people=loaded.people, rules=rules_of_generator(loaded))
    holdout_share = _held_out_share(loaded, faces, holdout_share, earlier)
    faces = framed_as_in_training(data, faces, loaded, stages)
    options = evaluation.EvaluationOptions(count=count, seed=seed, rounds=rounds, holdout_share=holdout_share)
    with bars() as report:
        result = evaluation.evaluate(
            loaded, faces, networks, options=options, device=where, on_progress=report, open_secret=_secret
        )
    if warning := evaluation.framing_warning(result.generated, loaded, faces):
        say_warning(warning)
    if earlier is not None:
        result = join_earlier(result, earlier, on_warning=say_warning)
    if out is not None:
        document = evaluation.write_evaluation(result, out)
        write_stages(out, extend(stages, evaluation.evaluation_record(result, document, stages)))
        say(f"written: {out / evaluation.REPORT_FILE}, {out / STAGE_FILE}")
    emit(result.to_json(), as_json=as_json, lines=_lines(result))


def _secret() -> bytes:
    """Return the author's secret for salts. It stays in the data directory, because --out may be published."""
    from facechain.client.base.node_url import DATA_DIR_VARIABLE
    from facechain.media.dataset.seed_store import SeedStore
    from facechain.node.settings.data_dir import DataDir, default_data_dir
    from facechain.node.settings.run_as_data_dir_owner import acting_for_owner

    named = os.environ.get(DATA_DIR_VARIABLE)
    data_dir = DataDir(root=Path(named).expanduser() if named else default_data_dir())
    with acting_for_owner(data_dir.root):
        return SeedStore(folder=data_dir.seeds).label_secret()


def _held_out_share(
    loaded: "AnyGenerator", faces: "FaceSet", share: float, earlier: dict[str, Any] | None
) -> float:
    """Return the share of people to compare with, and warn if it is not the one that the user typed."""
    from facechain.gan.metrics.merge_evaluations import earlier_share
    from facechain.gan.training.training_data import TrainingData

    source = click.get_current_context().get_parameter_source("holdout_share")
    asked = None if source is ParameterSource.DEFAULT else share
    limit = partial(TrainingData.of(loaded).share_to_hold_out, faces, default=share)
    if asked is None and earlier is not None:
        asked = earlier_share(earlier, limit)
    chosen = limit(asked)
    if asked is not None and chosen != asked:
        say_warning(
            f"--holdout-share was lowered to the run's value of {chosen:g}, because the generator was "
            "trained on everyone else"
        )
    return chosen


def _lines(result: "Evaluation") -> list[str]:
    lines = []
    for measure in result.measures:
        interval = f" [{measure.low:.4g}, {measure.high:.4g}]" if measure.low is not None else ""
        against = f" against {measure.right}" if measure.right else ""
        stamp = f"  ({measure.stamp})" if measure.stamp else ""
        lines.append(f"{measure.name:<34} {measure.value:>10.4g}{interval}  {measure.left}{against}{stamp}")
    if any(measure.name.endswith("_inception_torchvision") for measure in result.measures):
        lines.append(
            "fd_inception_torchvision and is_inception_torchvision are the FID and the Inception score "
            "with torchvision's weights. Published figures usually use TensorFlow's weights, so they will "
            "differ from these."
        )
    if result.judgement is not None:
        matrix = result.judgement
        lines.append(
            f"discriminator: {matrix.true_real} of {matrix.true_real + matrix.false_fake} held-out faces "
            f"and {matrix.true_fake} of {matrix.true_fake + matrix.false_real} fakes recognised at "
            f"{matrix.threshold_method}, area {matrix.auc:.3f} [{matrix.auc_interval[0]:.3f}, "
            f"{matrix.auc_interval[1]:.3f}]"
        )
    codec = result.codec
    lines.append(
        f"PNG {codec.png_encode_ms:g} ms to encode and {codec.png_decode_ms:g} ms to decode, commitment "
        f"{codec.commit_ms:g} ms, {codec.png_bytes} bytes per image"
    )
    lines += [
        f"speed at batch size {item.batch}: {item.images_per_second:g} images/s, {item.latency_ms:g} ms per "
        "call"
        for item in result.speed
    ]
    return lines
