"""Defines `facechain privacy-report`, and the differential privacy options of `facechain train`."""

import dataclasses
from collections.abc import Callable
from itertools import filterfalse
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.generator_options import device_option, load_faces
from facechain.cli.common.options import (
    LongNameOption,
    add_options,
    data_dir_option,
    examples,
    file_option,
    is_default,
    json_option,
    path_option,
)
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.path_types import PathType
from facechain.cli.errors import UsageError
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.privacy_report import privacy_lines

from .next_steps import RunSteps, say_next
from .produce_progress import announced_steps
from .set_privacy_report import check_set, default_sheet

if TYPE_CHECKING:
    from facechain.gan.models.config import TrainingConfig
    from facechain.system.data_dir import DataDir

UNITS = ("image", "identity")
_FOR_RUNS = ("generated", "probes", "verifier")
_FOR_SETS = ("sheet", "folders_are_people")


def dp_options[Command: Callable[..., object]](command: Command) -> Command:
    """Add the options for training with differential privacy: `--dp-epsilon`, `--dp-delta` and `--dp-unit`.

    The command receives them as three keyword arguments.
    """
    return add_options(
        command,
        click.option(
            "--dp-epsilon",
            type=click.FloatRange(0, min_open=True),
            default=None,
            help="Train with differential privacy and stop before this ε is exceeded. [default: not private]",
        ),
        click.option(
            "--dp-delta",
            type=float,
            default=None,
            help="The δ of the guarantee. It must be less than 1 / (number of records). [default: 1e-05]",
        ),
        click.option(
            "--dp-unit",
            type=click.Choice(UNITS),
            default=None,
            help="What the guarantee protects: one image, or all images of one person. With 'image', ε is "
            "much larger for a person who has several images. [default: image]",
        ),
    )


def with_privacy(
    config: TrainingConfig, *, epsilon: float | None, delta: float | None, unit: str | None
) -> TrainingConfig:
    """Return `config` set up for differential privacy with `epsilon` and `delta`, or unchanged without `epsilon`.

    `unit` says what is protected: one image, or all images of one person. Raises UsageError if `delta` or
    `unit` is given without `epsilon`.
    """
    from facechain.gan.models.config import PrivacyConfig, PrivacyUnit

    if epsilon is None:
        if delta is not None or unit is not None:
            raise UsageError("--dp-delta and --dp-unit need --dp-epsilon")
        return config
    privacy = PrivacyConfig(unit=PrivacyUnit(unit or UNITS[0]), epsilon=epsilon)
    if delta is not None:
        privacy = dataclasses.replace(privacy, delta=delta)
    return dataclasses.replace(config, privacy=privacy)


def made_private(config: TrainingConfig, *, lists_changes: bool = True) -> TrainingConfig:
    """Return `config` without the features that training with differential privacy cannot use.

    The changes are listed on stderr, or only mentioned if `lists_changes` is False. If `config` does not ask for
    differential privacy, it is returned unchanged.
    """
    from facechain.gan.training.dp.adjust_config import changes, private_recipe

    if not config.privacy.active:
        return config
    if lists_changes:
        for line in changes(config):
            say(f"private training: {line}")
    elif changes(config):
        say("private training changes some of the preset's settings; --dry-run lists them")
    return private_recipe(config)


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--data", "--recognizer", "--sheet", "--folders-are-people", "--verbose"],
        "Measuring": [
            "--detector",
            "--generated",
            "--probes",
            "--false-match-rate",
            "--verifier",
            "--device",
        ],
    },
    epilog=examples(
        "facechain privacy-report run --data faces.zip",
        "facechain privacy-report run --data faces.zip --generated 10000 --probes 20000 --json",
        "facechain privacy-report batch --data faces.zip --recognizer arcface.onnx",
    ),
)
@click.argument("run", metavar="RUN|SET", type=PathType(exists=True))
@path_option(
    "--data",
    exists=True,
    required=True,
    help="The real faces. For a run, pass its training data set; the held-out people serve as non-members.",
)
@file_option(
    "--recognizer",
    exists=True,
    default=None,
    help="Check a finished set with your own face recogniser, an ArcFace-style ONNX file.",
)
@file_option(
    "--detector",
    exists=True,
    default=None,
    help="Model file for the YuNet face detector, used with --recognizer. [default: downloaded once from "
    "huggingface.co]",
)
@file_option(
    "--sheet",
    cls=LongNameOption,
    default=None,
    help="PNG file for a set's closest pairs, which show real people. [default: in the data directory's "
    "'operator-only' folder]",
)
@click.option(
    "--folders-are-people/--no-folders-are-people",
    default=None,
    help="Whether each subfolder of the set is one person, if no table identifies the people. [default: "
    "guessed from the folder names]",
)
@click.option(
    "--generated",
    type=click.IntRange(1),
    default=2_000,
    help="Number of images to generate for the comparison.",
)
@click.option(
    "--probes",
    type=click.IntRange(1),
    default=3_000,
    help="Number of training images to attack. The same number of held-out images is used, and both are "
    "sampled by person.",
)
@click.option(
    "--false-match-rate",
    type=float,
    default=1e-5,
    help="Fraction of pairs of different people that the release filter and the face verifier may mistake "
    "for a match.",
)
@click.option(
    "--verifier/--no-verifier",
    default=True,
    help="Measure how often a face verifier accepts a generated face as someone in the training data. This "
    "requires the 'face' extra, and takes about 10 ms per face in the data set.",
)
@device_option
@data_dir_option
@click.option("--verbose", "-v", is_flag=True, help="Show every attack and every measurement.")
@json_option
def privacy_report(
    *,
    run: Path,
    data: Path,
    recognizer: Path | None,
    detector: Path | None,
    sheet: Path | None,
    folders_are_people: bool | None,
    generated: int,
    probes: int,
    false_match_rate: float,
    verifier: bool,
    device: str,
    data_dir: DataDir,
    as_json: bool,
    verbose: bool = False,
) -> None:
    """Test whether a generator or a set reveals real people.

    For a training RUN, the command runs privacy attacks, and adds their summary figures to RUN/stage.json, or for a
    private run to RUN/operator-only/stage.json. It also writes a sheet of the nearest training faces to
    RUN/operator-only.

    With --recognizer, it checks a SET: a folder or zip archive of synthetic faces from any source. It lists
    the images that match a real person, and shows how many matches to expect by chance. The set is not
    modified.

    The sheets show real people, so do not share them.
    """
    _check_mode(run, is_set=recognizer is not None)
    if recognizer is not None:
        check_set(
            run,
            data=data,
            recognizer=recognizer,
            detector=detector,
            false_match_rate=false_match_rate,
            sheet=sheet or default_sheet(data_dir, run),
            folders_are_people=folders_are_people,
            as_json=as_json,
            verbose=verbose,
        )
        return
    from facechain.gan.base.device import open_device
    from facechain.gan.measuring.privacy.report import ReportOptions, data_of_run, report_on
    from facechain.gan.measuring.run_commands import RunCommands
    from facechain.gan.models.checkpoints import GENERATOR_FILE, load_generator
    from facechain.gan.models.generators.load_generator import rules_of_generator

    about = data_of_run(run)
    loaded = load_generator(run / GENERATOR_FILE)
    faces = load_faces(
        data, int(about["resolution"]), people=loaded.config.people, rules=rules_of_generator(loaded)
    )
    options = ReportOptions(
        generated=generated, probes=probes, false_match_rate=false_match_rate, verifier=verifier
    )
    where = open_device(device, bf16=False)
    with announced_steps(" …") as announce:
        report = report_on(run, faces, device=where, options=options, on_step=announce)
    emit(report.to_json(), as_json=as_json, lines=privacy_lines(report, verbose=verbose))
    for warning in report.warnings:
        say_warning(warning)
    commands = RunCommands(generator=run, data=data, is_private=bool(report.guarantee), device=device)
    steps = RunSteps.of(
        commands, faces, people=loaded.config.people, holdout_share=float(about["heldout_share"])
    )
    say_next(steps.batch())


def _check_mode(path: Path, *, is_set: bool) -> None:
    """Refuse a path or an option that belongs to the other kind of report."""
    is_run = any(path.glob("generator.*")) and (path / "checkpoints").is_dir()
    if is_set and is_run:
        raise UsageError(
            f"--recognizer checks a set of images, but {path} is a training run",
            advice="make a set with `facechain generate`, or leave out --recognizer",
        )
    if not is_set and not any(path.glob("generator.*")) and (path.is_file() or _has_images(path)):
        raise UsageError(
            f"{path} is not a training run", advice="to check a set of images, add --recognizer FILE.onnx"
        )
    for name in filterfalse(is_default, _FOR_RUNS if is_set else _FOR_SETS):
        raise UsageError(
            f"--{name.replace('_', '-')} is for {'a training run' if is_set else 'a set, with --recognizer'}",
            advice="leave it out",
        )


def _has_images(folder: Path) -> bool:
    from facechain.media.formats.identification import SUFFIXES

    return any(file.suffix.lower() in SUFFIXES for file in folder.rglob("*"))
