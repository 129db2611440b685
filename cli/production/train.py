"""`facechain train` trains a generator on a data set of real faces."""

import dataclasses
import json
import os
import sys
import time
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from facechain.cli.common.generator_options import (
    checkpoint_images_option,
    device_option,
    folders_are_people_option,
    load_faces,
    training_holdout_option,
)
from facechain.cli.common.options import (
    LongNameOption,
    bundle_options,
    examples,
    file_option,
    json_option,
    path_option,
)
from facechain.cli.common.output import emit, say, say_warning
from facechain.cli.common.path_types import PATH_OR_TEXT
from facechain.cli.common.progress import progress_bar
from facechain.cli.common.stop_signals import exit_code_of, showing_result, stop_on_signals
from facechain.cli.errors import ExitCode
from facechain.cli.help_pages import USUAL, SectionedCommand
from facechain.cli.output_formatting.training_result import training_lines

from .next_steps import RunSteps, say_next
from .privacy_report import dp_options, made_private, with_privacy
from .training_advice import (
    TrainingAdvice,
    advising_to_resume,
    auto_resume_option,
    checkpoint_interval,
    explaining_lack_of_memory,
    say_estimated_time,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from facechain.gan.base.device import Device
    from facechain.gan.models.config import TrainingConfig
    from facechain.gan.real_faces.datasets import FaceSet
    from facechain.gan.real_faces.reading_rules import ReadingRules
    from facechain.gan.training.distributed import ProcessGroup
    from facechain.gan.training.loop import Tick
    from facechain.gan.training.resumed_settings import ResumedSettings
    from facechain.gan.training.run_verdict import RunVerdict
    from facechain.gan.training.starting_weights import StartingWeights
    from facechain.gan.training.train_generator import RunResult, TrainingRun

SETTINGS = (
    "preset",
    "images",
    "seed",
    "holdout_share",
    "folders_are_people",
    "dp_epsilon",
    "dp_delta",
    "dp_unit",
)
"""The command-line options that affect the trained weights. With `--resume`, their saved values are used instead."""

LINE_SECONDS = 30.0
"""The minimum time between progress lines when there is no terminal, except at checkpoints.

A line is printed at the next progress report, and those come at least every 20 seconds.
"""

PRESETS = (
    "ppsa-plus",
    "ppsa-perceptual",
    "ppsa-matching",
    "ppsa-adapt",
    "ppsa-paper",
    "r3-attn-32",
    "r3-attn-64",
    "portraits",
    "tiny",
)
FINE_TUNING_PRESETS = ("ppsa-perceptual", "ppsa-matching", "ppsa-adapt")
"""The fine-tuning presets, which need --from: their learning rate is too low to train from random weights."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _RecipeOptions:
    """The options that choose the settings of a new training run: a preset, and the changes to it."""

    preset: str
    images: int | None
    seed: int
    folders_are_people: bool
    dp_epsilon: float | None
    dp_delta: float | None
    dp_unit: str | None

    def config(self) -> TrainingConfig:
        from facechain.gan.models.presets import find_preset
        from facechain.gan.real_faces.identities import PeopleRule

        chosen = dataclasses.replace(find_preset(self.preset), seed=self.seed)
        if self.folders_are_people:
            chosen = dataclasses.replace(chosen, people=PeopleRule.TABLES_OR_FOLDERS)
        if self.images is not None:
            chosen = dataclasses.replace(chosen, total_images=self.images)
        return with_privacy(chosen, epsilon=self.dp_epsilon, delta=self.dp_delta, unit=self.dp_unit)

    def changed_config(self, weights: StartingWeights | None, assignments: tuple[str, ...]) -> TrainingConfig:
        """Return `config` for these starting weights, with the assignments of `--set`."""
        from facechain.gan.models.config import override

        return override(self.config() if weights is None else weights.of(self.config()), assignments)


@click.command(
    cls=SectionedCommand,
    sections={
        USUAL: ["--data", "--out", "--preset", "--from", "--images", "--resume", "--device", "--dry-run"],
        "Data": ["--data-name", "--holdout-share", "--folders-are-people", "--detector"],
        "Differential privacy": ["--dp-epsilon", "--dp-delta", "--dp-unit"],
        "Details of the run": [
            "--set",
            "--seed",
            "--checkpoint-images",
            "--auto-resume",
            "--evaluate",
            "--compile",
        ],
    },
    epilog=examples(
        "facechain train --data faces.zip --out run",
        "facechain train --data fairface/ --out run --preset portraits --from portraits",
        "facechain train --data faces.zip --out run --preset ppsa-adapt --from celeba-32 --dp-epsilon 10",
    ),
)
@path_option(
    "--data", help="Folder or zip of aligned faces, as written by `facechain crop`, or CelebA's root folder."
)
@path_option("--out", help="Run folder.")
@click.option(
    "--data-name",
    metavar="NAME",
    help="Public name of the training data, which goes on the chain permanently with the generator's batches. "
    "With --resume, it replaces the run's name. [default: a neutral name]",
)
@click.option(
    "--preset",
    type=click.Choice(PRESETS),
    default=PRESETS[0],
    help="Networks and training recipe. Use --dry-run to see the preset's fields.",
)
@click.option(
    "--images",
    type=click.IntRange(1),
    default=None,
    help="Length of the run, in images shown. [default: the preset's]",
)
@click.option("--seed", type=click.IntRange(0), default=0, help="Seed for initial weights, order and noise.")
@training_holdout_option
@folders_are_people_option
@checkpoint_images_option
@click.option(
    "--resume",
    is_flag=True,
    help="Continue from the newest checkpoint in --out, with the run's original settings.",
)
@auto_resume_option
@click.option(
    "--from",
    "start",
    cls=LongNameOption,
    metavar="GENERATOR",
    type=PATH_OR_TEXT,
    multiple=True,
    help="Start from trained weights: a generator file, a run folder, or a built-in generator (portraits "
    "or celeba-32). If you pass several, their weights are averaged. "
    "[default: random weights]",
)
@file_option(
    "--detector",
    exists=True,
    help="Model file for the YuNet face detector, used by the portraits preset. [default: from "
    "huggingface.co]",
)
@click.option(
    "--evaluate",
    type=click.IntRange(0),
    default=0,
    help="At the end, generate this many faces and measure their distance from held-out faces. The number "
    "is reduced if fewer faces are held out.",
)
@click.option(
    "--set",
    "assignments",
    cls=LongNameOption,
    multiple=True,
    metavar="FIELD=VALUE",
    help="Override a field of the preset, as in loss.penalty_start=0.5. Repeatable.",
)
@click.option(
    "--compile",
    "compiled",
    cls=LongNameOption,
    is_flag=True,
    help="Compile the networks with torch.compile. Only for losses without gradient penalties.",
)
@click.option(
    "--dry-run",
    is_flag=True,
    help="Print the resolved configuration and its cost as JSON, estimate the time on this machine, and stop. With --data, first perform the "
    "same checks as a real run.",
)
@dp_options
@device_option
@json_option
@bundle_options("recipe", _RecipeOptions)
def train(
    *,
    data: Path | None,
    out: Path | None,
    recipe: _RecipeOptions,
    holdout_share: float,
    checkpoint_images: int,
    resume: bool,
    auto_resume: bool,
    start: tuple[str, ...],
    detector: Path | None,
    evaluate: int,
    assignments: tuple[str, ...],
    compiled: bool,
    dry_run: bool,
    device: str,
    as_json: bool,
    data_name: str | None = None,
) -> int:
    """Train a generator on real faces.

    Specify --data and --out. Afterwards, you can pass the run folder to `facechain produce --generator`. When
    not run interactively, the command prints the losses and the time left at each checkpoint, and at least
    once a minute.

    Ctrl-C, SIGTERM, SIGHUP, SIGUSR1, SIGUSR2 and SIGXCPU finish the current step, write a checkpoint and exit with
    code 130. Use --resume to continue; on a CPU, the result is exactly the same as without the interruption. To use
    several GPUs, start training with `torchrun --nproc-per-node 4 -m facechain.cli train …`.
    """
    from facechain.gan.real_faces.data_name import DataName
    from facechain.gan.training.auto_resume import has_run_to_resume
    from facechain.gan.training.distributed import ALONE
    from facechain.gan.training.resumed_settings import read_resumed_settings
    from facechain.gan.training.starting_weights import open_start

    weights = open_start(*start) if start else None
    with ExitStack() as stack:
        group = None
        if auto_resume and out is not None:
            if data is not None and not dry_run:
                group = stack.enter_context(_group(out, device))
            resume = resume or has_run_to_resume(out, group=group or ALONE)
        own = read_resumed_settings(out) if resume and out is not None else None
        if own is None:
            config = made_private(recipe.changed_config(weights, assignments), lists_changes=dry_run)
        else:
            config, holdout_share = own.config, own.holdout_share
            if auto_resume:
                own.check_same_privacy(recipe.changed_config(weights, assignments).privacy)
            _report_ignored_options(own, weights, assignments)
        checkpoint_images = checkpoint_interval(out, checkpoint_images, resume=resume)
        device = _device_for_dry_run(device) if dry_run else device
        _check_weights(config, None if own else weights, are_needed=data is not None or not dry_run)
        if dry_run and data is None:
            _print_plan(config, device, out if resume else None)
            return ExitCode.OK
        if data is None or (out is None and not dry_run):
            raise click.UsageError("training needs --data FACES and --out RUN (except with --dry-run).")
        options = partial(
            TrainingAdvice,
            config=config,
            data=data,
            data_name=None if data_name is None else DataName.chosen(data_name).text,
            start=start,
            holdout_share=holdout_share,
            checkpoint_images=checkpoint_images,
            detector=detector,
            device=device,
        )
        if dry_run or out is None:
            scratch = Path(stack.enter_context(TemporaryDirectory(prefix="facechain-")))
            advice = options(out=out or scratch, processes=1)
            _rehearse(advice, scratch, weights, evaluate, resume=resume, compiled=compiled)
            _print_plan(config, device, out if resume else None)
            return ExitCode.OK
        group = group or stack.enter_context(_group(out, device))
        advice = options(out=out, processes=group.size)
        run, faces = _open_run(advice, group, weights, resume=resume, compiled=compiled)
        finished = _finish(run, faces, advice, evaluate, as_json=as_json)
    return exit_code_of(finished=finished, quiet=not group.leads, auto_resume=auto_resume)


def _device_for_dry_run(name: str) -> str:
    """Return the device for the checks of a dry run. A missing GPU is no error, since the run may be meant for another machine."""
    from facechain.gan.base.device import DeviceError, select_gpu
    from facechain.gan.base.errors import ConfigError

    if name != "cuda":
        return name
    try:
        select_gpu(0)
    except (ConfigError, DeviceError, RuntimeError) as error:
        reason = str(getattr(error, "message", error)).strip().partition("\n")[0]
        say_warning(
            f"the real run cannot use --device cuda on this machine: {reason}. This dry run uses the CPU"
        )
        return "cpu"
    return name


def _rehearse(
    options: TrainingAdvice,
    scratch: Path,
    weights: StartingWeights | None,
    evaluate: int,
    *,
    resume: bool,
    compiled: bool,
) -> None:
    """Print and raise what the real run would before its first step, by setting it up in the folder `scratch`.

    For a new portrait generator, the faces are only read and counted, because labelling them takes minutes.
    """
    from facechain.gan.measuring.metrics.record_run_quality import evaluated_count
    from facechain.gan.measuring.privacy.dataset_warnings_before_training import data_warnings
    from facechain.gan.models.checkpoints import copy_to_resume, state_to_resume
    from facechain.gan.models.config import Family
    from facechain.gan.real_faces.datasets import split_by_identity
    from facechain.gan.training.distributed import ALONE

    config = options.config
    if not resume:
        options.refuse_to_overwrite_finished_run()
    if (newest := state_to_resume(options.out, resume=resume)) is not None:
        copy_to_resume(options.out, newest, scratch)
    elif config.generator.family is Family.PORTRAIT:
        with explaining_lack_of_memory():
            faces = _read_faces(options, None, remembers=False)
        for warning in data_warnings(faces, config.privacy.unit, checks_framing=False):
            say_warning(warning)
        training, held_out = split_by_identity(faces, holdout_share=options.holdout_share)
        if evaluate:
            evaluated_count(evaluate, training=len(training), held_out=len(held_out))
        return
    run, faces = _open_run(
        replace(options, out=scratch), ALONE, weights, resume=resume, compiled=compiled, is_dry_run=True
    )
    with closing(run):
        _check_evaluation(run, evaluate)
        _warn_of_data(run, faces)


def _open_run(
    options: TrainingAdvice,
    group: ProcessGroup,
    weights: StartingWeights | None,
    *,
    resume: bool,
    compiled: bool,
    is_dry_run: bool = False,
) -> tuple[TrainingRun, FaceSet]:
    """Load the faces, and open a new or resumed run on them."""
    from facechain.gan.base.device import open_device
    from facechain.gan.models.generators.lineage import remember_generator
    from facechain.gan.real_faces.reading_rules import rules_to_train
    from facechain.media.privacy.known_images import KnownImages

    config, out, data = options.config, options.out, options.data
    if not resume:
        options.refuse_to_overwrite_finished_run()
    with explaining_lack_of_memory():
        where = open_device(options.device, bf16=config.bf16, number=group.local_rank)
        remembers, rules = group.leads and not is_dry_run, rules_to_train(out, resume=resume)
        faces = _read_faces(options, rules, remembers=remembers, quiet=not group.leads)
        for source in weights.sources if weights is not None and remembers else ():
            remember_generator(source, KnownImages())
        make_run = _run_maker(
            config, out, data, faces, options.detector, device=where, group=group, resume=resume
        )
        run = make_run(
            holdout_share=options.holdout_share, compiled=compiled, start=weights, data_name=options.data_name
        )
        return run, faces


def _read_faces(
    options: TrainingAdvice, rules: ReadingRules | None, *, remembers: bool, quiet: bool = False
) -> FaceSet:
    from facechain.gan.real_faces.cropping.missing_photographs import check_consent
    from facechain.media.privacy.known_images import KnownImages

    side, people = options.config.generator.resolution, options.config.people
    faces = load_faces(options.data, side, people=people, rules=rules, quiet=quiet, remembers=remembers)
    check_consent(faces, options.data, KnownImages())
    return faces


def _run_maker(
    config: TrainingConfig,
    out: Path,
    data: Path,
    faces: FaceSet,
    detector: Path | None,
    *,
    device: Device,
    group: ProcessGroup,
    resume: bool,
) -> Callable[..., TrainingRun]:
    """Return the constructor of the run that `config` needs. A portrait generator's faces are labelled first."""
    from facechain.gan.models.checkpoints import state_to_resume
    from facechain.gan.models.config import Family
    from facechain.gan.training.train_generator import TrainingRun

    options = {"config": config, "faces": faces, "device": device, "group": group, "resume": resume}
    if config.generator.family is not Family.PORTRAIT:
        return partial(TrainingRun, out, **options)  # type: ignore[arg-type]
    from facechain.gan.models.vision_transformer import weights_file
    from facechain.gan.research.portrait_training.run import PortraitRun, open_labels
    from facechain.media.anonymization import open_detector

    state_to_resume(out, resume=resume)  # a wrong --out is reported before minutes of labelling
    weights_file()  # and so is a download that fails
    with progress_bar(None, "label", quiet=not group.leads) as advance:
        labels = open_labels(
            out, data, faces, lambda: open_detector(detector).network, device=device, on_images=advance
        )
    if group.leads:
        say(f"{faces.source}: {len(labels.names):,} suitable photographs were selected")
    return partial(PortraitRun, out, labels=labels, **options)  # type: ignore[arg-type]


@contextmanager
def _group(out: Path, device: str) -> Iterator[ProcessGroup]:
    """Yield the group of processes that train together, which without `torchrun` is only this one.

    The first process (rank 0) also locks the output folder `out` against other training runs. Errors of the GPU or
    of memory, and a lost process, get the advice to resume.
    """
    from facechain.gan.training.distributed import open_group
    from facechain.gan.training.run_lock import lock_run_folder

    with (
        advising_to_resume(out),
        open_group(cuda=device != "cpu") as group,
        lock_run_folder(out) if group.leads else nullcontext(),
    ):
        yield group


def _finish(
    run: TrainingRun, faces: FaceSet, advice: TrainingAdvice, evaluate: int, *, as_json: bool
) -> bool:
    """Train the generator, print the results, and return False if training was interrupted.

    In distributed training, only the first process prints.
    """
    from facechain.gan.training.checkpoint_interval import save_checkpoint_interval

    announced: tuple[str, ...] = ()
    # One handler covers both steps, so that a signal during the last step of training also stops the evaluation.
    with stop_on_signals() as stopped:
        with advice.after_failure(), closing(run):
            _check_evaluation(run, evaluate)
            if run.group.leads:
                save_checkpoint_interval(run.folder, advice.checkpoint_images)
                _announce(run)
                announced = _warn_of_data(run, faces)
            result = _run(run, advice.checkpoint_images, stopped)
        if not run.group.leads:
            return result.finished
        distances = _evaluate(run, evaluate, stopped) if evaluate and result.finished else {}
    if distances is None:
        say("the generator is trained, but its evaluation was stopped")
    is_done, distances = result.finished and distances is not None, distances or {}
    person, verdict = run.person_guarantee(), run.verdict()
    content = {
        **_facts(run, result),
        **person.facts,
        **distances,
        "variety": verdict.variety,
        "variety_is_low": not verdict.is_varied,
        "has_few_faces": verdict.has_few_faces,
        "losses_settled": verdict.has_settled,
        "warnings": list(dict.fromkeys((*announced, *person.warnings))),
    }
    with showing_result(finished=is_done):
        emit(content, as_json=as_json, lines=training_lines(run, result, distances))
    for warning in person.warnings:
        if warning not in announced:
            say_warning(warning)
    if is_done:
        _say_verdict(verdict, advice, run, faces)
    return is_done


def _say_verdict(verdict: RunVerdict, advice: TrainingAdvice, run: TrainingRun, faces: FaceSet) -> None:
    """Print the verdict on a finished training run, and the command that the user should run next."""
    from facechain.gan.measuring.run_commands import RunCommands
    from facechain.gan.training.run_verdict import FEW_FACES

    (say if verdict.is_varied else say_warning)(verdict.describe_variety())
    say(verdict.describe_losses())
    generator = advice.out
    if verdict.has_few_faces:
        say_warning(FEW_FACES)
        generator, step = advice.after_few_faces()
        if generator == advice.out:  # no generator of this run is worth measuring
            say_next(step)
            return
        say(step)
    commands = RunCommands(
        generator=generator, data=advice.data, is_private=run.config.privacy.active, device=advice.device
    )
    steps = RunSteps.of(commands, faces, people=run.config.people, holdout_share=run.holdout_share)
    say_next(steps.evaluation())


def _report_ignored_options(
    own: ResumedSettings, weights: StartingWeights | None, assignments: tuple[str, ...]
) -> None:
    """Tell the user which command-line options have no effect, because the resumed training keeps its saved settings.

    In distributed training, only the first process prints this. Options that ask for other privacy are refused.
    """
    context = click.get_current_context()
    given: dict[str, object] = {
        f"--{name.replace('_', '-')}": context.params[name]
        for name in SETTINGS
        if context.get_parameter_source(name) in {ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT}
    }
    if weights is not None:
        given["--from"] = weights.sha256
    own.check_privacy_options(given, assignments)
    overruled = own.overruled(given, assignments)
    if overruled and not int(os.environ.get("RANK", "0")):
        say(f"the run continues with its own settings and ignores {', '.join(overruled)}")


def _facts(run: TrainingRun, result: RunResult) -> dict[str, object]:
    return {
        "generator": str(result.generator),
        "preset": run.config.preset,
        "images_seen": result.images_seen,
        "finished": result.finished,
        "ended_by_budget": result.finished and run.is_cut_short_by_budget,
        "images_per_second": round(result.images_per_second, 1),
        "device": run.trainer.device.name,
        "processes": run.group.size,
        **run.privacy_facts(),
    }


def _check_weights(
    config: TrainingConfig, weights: StartingWeights | None, *, are_needed: bool = True
) -> None:
    """Refuse starting weights that do not fit `config`, and their absence where the preset needs them."""
    if weights is not None:
        weights.check(config)
    if are_needed and config.preset in FINE_TUNING_PRESETS and not config.start_sha256:
        raise click.UsageError(
            f"{config.preset} fine-tunes a trained generator. Specify one with --from RUN, or --from "
            "celeba-32 for the built-in one."
        )


def _print_plan(config: TrainingConfig, device: str, resumed: Path | None) -> None:
    """Print the routine notes on a configuration on stderr, and then the configuration and its cost as JSON."""
    from facechain.gan.models.config import to_json
    from facechain.gan.models.presets import deviations, slow_start_notice
    from facechain.gan.models.training_cost_estimate import training_cost

    for line in deviations(config.preset):
        say(f"deviation from the paper: {line}")
    if notice := slow_start_notice(config):
        say(notice)
    plan = {"config": json.loads(to_json(config)), **training_cost(config)}
    seconds = say_estimated_time(config, device, resumed, gflop_per_image=plan["gflop_per_image"])
    click.echo(json.dumps(plan | {"estimated_seconds": seconds}, sort_keys=True))


def _announce(run: TrainingRun) -> None:
    """Describe the run on stderr before it starts."""
    from facechain.gan.models.networks import parameter_count
    from facechain.gan.models.presets import deviations, slow_start_notice

    trainer, preset = run.trainer, run.config.preset
    say(
        f"{preset}: generator {parameter_count(trainer.generator):,} weights, discriminator "
        f"{parameter_count(trainer.discriminator):,}; {run.training_images:,} faces of "
        f"{run.training_images + run.heldout_images:,} for training; {trainer.device.label}"
    )
    if count := len(deviations(preset)):
        say(f"this preset deviates from the paper in {count} ways; --dry-run lists them")
    if trainer.images_seen:
        say(f"resumed after {trainer.images_seen:,} images")
    elif notice := slow_start_notice(run.config):
        say(notice)
    if run.has_discarded_attempt:
        say(
            f"removed the statistics and samples of an earlier attempt in {run.folder}. The ε of this run "
            "does not account for them, so delete any copies too"
        )


def _warn_of_data(run: TrainingRun, faces: FaceSet) -> tuple[str, ...]:
    """Print the notes and warnings about a run's data set, and return the warnings."""
    from facechain.gan.measuring.privacy.dataset_warnings_before_training import data_warnings, later_steps
    from facechain.gan.models.config import Family

    if run.training_images < run.config.batch:
        say(
            f"there are fewer faces than the batch size of {run.config.batch}, so they will be repeated and memorised"
        )
    for line in later_steps(run, faces):
        say(line)
    checks_framing = run.config.generator.family is not Family.PORTRAIT
    warnings = (
        *data_warnings(faces, run.config.privacy.unit, checks_framing=checks_framing),
        *run.people_warnings(),
        *run.start_warnings,
    )
    for warning in warnings:
        say_warning(warning)
    return warnings


def _run(run: TrainingRun, checkpoint_images: int, stopped: Callable[[], bool]) -> RunResult:
    prints_lines = run.group.leads and not (sys.stderr and sys.stderr.isatty())
    with (
        progress_bar(run.config.total_images, "train", quiet=prints_lines or not run.group.leads) as advance,
    ):
        advance(run.trainer.images_seen)
        seen, printed_at = run.trainer.images_seen, time.monotonic()

        def on_tick(tick: Tick) -> None:
            nonlocal seen, printed_at
            advance(tick.images_seen - seen)
            seen = tick.images_seen
            if prints_lines and (tick.is_checkpoint or time.monotonic() - printed_at >= LINE_SECONDS):
                say(_progress_line(run, tick))
                printed_at = time.monotonic()

        return run.run(on_tick=on_tick, stop=stopped, checkpoint_images=checkpoint_images)


def _progress_line(run: TrainingRun, tick: Tick) -> str:
    """Return the line that takes the progress bar's place in a log."""
    from facechain.gan.training.run_verdict import LOSSES

    total, rate = run.trainer.last_step * run.config.batch, run.images_per_second or tick.images_per_second
    parts = [
        f"{tick.images_seen:,} of {total:,} images",
        *(f"{what} {tick.values[name]:.4g}" for name, what in LOSSES.items() if tick.values.get(name)),
        f"{rate:,.1f} images/s",
        f"{timedelta(seconds=round((total - tick.images_seen) / rate))} left",
    ]
    return ", ".join(parts) + ("; writing a checkpoint" if tick.is_checkpoint else "")


def _check_evaluation(run: TrainingRun, count: int) -> None:
    """Refuse an evaluation that could not be made after the training, and say if it will have fewer faces."""
    from facechain.gan.measuring.metrics.record_run_quality import evaluated_count

    possible = count and evaluated_count(count, training=run.training_images, held_out=run.heldout_images)
    if possible < count and run.group.leads:
        say(
            f"--evaluate is lowered to {possible:,} faces, because it needs that many held-out faces and "
            "that many training faces"
        )


def _evaluate(run: TrainingRun, count: int, stopped: Callable[[], bool]) -> dict[str, object] | None:
    """Evaluate the trained generator. Return None if a signal stops that, which leaves the run as it was."""
    from facechain.gan.measuring.metrics.record_run_quality import assess_run

    def on_images(amount: int) -> None:
        if stopped():
            raise KeyboardInterrupt
        advance(amount)

    with suppress(KeyboardInterrupt), progress_bar(None, "evaluate") as advance:
        return assess_run(run, count=count, on_images=on_images)
    return None
