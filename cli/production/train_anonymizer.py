"""`facechain train-anonymizer` trains the model of `facechain anonymize`, from FairFace or from aligned faces."""

from collections.abc import Mapping
from pathlib import Path

import click

from facechain.cli.common.generator_options import show
from facechain.cli.common.options import examples, file_option, folder_option, json_option
from facechain.cli.common.output import say
from facechain.cli.common.path_types import PathType
from facechain.cli.common.progress import bars
from facechain.cli.common.stop_signals import stop_on_signals

from .training_advice import advising_to_resume, auto_resume_option


@click.command(
    "train-anonymizer",
    epilog=examples(
        "facechain train-anonymizer fairface/ --out model",
        "facechain train-anonymizer fairface/ --out model --resume",
        "facechain train-anonymizer faces/ --out trial --steps 1000 --probe-steps 500 --detector yunet.onnx",
    ),
)
@click.argument("data", type=PathType(exists=True))
@folder_option("--out", required=True, help="Folder for the model and checkpoints.")
@click.option(
    "--steps",
    type=click.IntRange(1),
    default=14_000,
    help="Training steps for the network that paints faces.",
)
@click.option(
    "--probe-steps",
    type=click.IntRange(1),
    default=3_500,
    help="Training steps for the network that estimates pose and attributes.",
)
@click.option(
    "--enlarger-steps",
    type=click.IntRange(1),
    help="Training steps for the last stage, which adds fine detail.  [default: same as --steps]",
)
@click.option(
    "--perceptual",
    is_flag=True,
    help="Also score the faces with two pretrained networks, which is slower but gives cleaner faces. "
    "Requires the 'perceptual' and 'face' extras.",
)
@click.option(
    "--seed", type=click.IntRange(0, 2**63 - 1), default=0, help="Seed for initial weights, order and noise."
)
@click.option(
    "--resume",
    is_flag=True,
    help="Continue from the newest checkpoint in --out. Pass the same options as before.",
)
@auto_resume_option
@file_option(
    "--detector",
    exists=True,
    help="Model file for the YuNet face detector, used to align the faces and label their pose. [default: "
    "from huggingface.co]",
)
@json_option
def train_anonymizer(
    *,
    data: Path,
    out: Path,
    steps: int,
    probe_steps: int,
    enlarger_steps: int | None,
    perceptual: bool,
    seed: int,
    resume: bool,
    auto_resume: bool,
    detector: Path | None,
    as_json: bool,
) -> None:
    """Train the networks that replace faces in photographs.

    DATA is a folder or zip archive containing FairFace as published, with its `train` folder and label table.
    Alternatively, it can contain face crops aligned like CelebA's, with a labels.csv file. That file needs
    `file` and `identity` columns and, for at least some faces, a 0 or 1 in the Smiling, Male, Eyeglasses and
    Young columns.

    The default run takes about three and a half hours on one core and requires the 'onnx' extra. A checkpoint
    is written every 500 steps, and samples.png shows the progress.
    """
    from facechain.gan.research.anonymizer_training import train_and_export
    from facechain.media.anonymization import open_detector

    total = probe_steps + steps + (enlarger_steps or steps)

    def progress(done: int, losses: Mapping[str, float]) -> None:
        figures = ", ".join(f"{name} {loss:.3f}" for name, loss in losses.items())
        say(f"step {done:,} of {total:,}; losses: {figures}")

    network = open_detector(detector).network
    with advising_to_resume(out), bars() as report:
        record = train_and_export.train_anonymizer(
            data,
            out,
            network,
            steps=steps,
            probe_steps=probe_steps,
            enlarger_steps=enlarger_steps,
            perceptual=perceptual,
            seed=seed,
            resume=resume,
            auto_resume=auto_resume,
            progress=progress,
            stopping=stop_on_signals,
            on_step=lambda done: report("train", done, total),
        )
    show(record, as_json=as_json)
