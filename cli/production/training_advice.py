"""Says how long a training run will take, and turns its end into the command that the user can run next."""

import os
import re
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.common.options import is_default
from facechain.cli.common.output import say
from facechain.cli.errors import RefusedError, changed_command
from facechain.consensus.base.display import duration_text
from facechain.consensus.base.exit_codes import advice_of, cause_of
from facechain.consensus.base.steps import Command, Step, joined
from facechain.system.command_lines import join_words
from facechain.system.errors import ExplainedError
from facechain.system.gpus import GPU_OUT_OF_MEMORY, GPU_OUTAGE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from facechain.gan.models.config import TrainingConfig
    from facechain.gan.training.next_run import NextRun
    from facechain.media.privacy.known_images import KnownImages

_SMALLER: Final = "train smaller networks, or use fewer faces"
_UNKNOWN_START: Final = "GENERATOR"

auto_resume_option = click.option(
    "--auto-resume",
    is_flag=True,
    help="For jobs that a scheduler restarts: start the run if --out has none, continue it if there is one, and "
    "succeed without training if it has finished.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingAdvice:
    """Builds the command that the user can run after a training run.

    It holds the run's configuration, and the options that the configuration does not record.
    """

    config: TrainingConfig
    data: Path
    out: Path
    start: tuple[str, ...]
    holdout_share: float
    checkpoint_images: int
    detector: Path | None
    device: str
    processes: int
    data_name: str | None = None

    @property
    def _named_out(self) -> Path:
        """The run folder, resolved if the user gave `.` or `..`, so that the path ends in a name."""
        return self.out.resolve() if self.out.name in {"", ".."} else self.out

    @contextmanager
    def after_failure(self) -> Iterator[None]:
        """Add a suggested command to the error if training diverges, collapses or runs out of memory."""
        from facechain.gan.base.errors import CollapseError, TrainingDivergedError
        from facechain.gan.training import next_run

        try:
            yield
        except TrainingDivergedError as error:
            plan = next_run.after_collapse if isinstance(error, CollapseError) else next_run.after_divergence
            error.advice = self._restart(plan(self.out, self.config), "with other settings")
            raise
        except (MemoryError, RuntimeError) as error:
            if (cause := _lack_of_memory(error)) is None:
                raise
            smaller = next_run.after_lack_of_memory(self.out, self.config, processes=self.processes)
            advice = _SMALLER
            if smaller is not None:
                advice = self._restart(smaller, "with a smaller batch")
            raise RefusedError(cause, advice=advice) from error

    def refuse_to_overwrite_finished_run(self) -> None:
        """Raise ConfigError if `out` has a finished run, which `--resume` would not continue."""
        from facechain.gan.base.errors import ConfigError
        from facechain.gan.training.resumed_settings import read_finished_settings

        if (own := read_finished_settings(self.out)) is not None:
            further = replace(self, config=own.config, holdout_share=own.holdout_share).train_further()
            advice = joined("; ", "choose another --out", further)
            raise ConfigError(f"{self.out} already contains a finished training run", advice=advice)

    def train_further(self) -> str | None:
        """Return advice with a command that trains a finished run further.

        Return None for a differentially private run, which has spent its privacy budget.
        """
        from facechain.gan.training.next_run import after_end

        plan = after_end(self.out, self.config)
        return None if plan is None else Step("to train further, ", self._run(plan))

    def after_few_faces(self) -> tuple[Path, str]:
        """Return the folder of the best generator of a finished run that draws only a few faces, and advice."""
        from facechain.gan.models.config import Family
        from facechain.gan.training import next_run

        checkpoint = next_run.last_distinct_checkpoint(self.out, self.config)
        if checkpoint is not None and self.config.generator.family is not Family.PORTRAIT:
            return checkpoint, f"the checkpoint {checkpoint} draws distinct faces, so use it as the generator"
        is_young = checkpoint is None and next_run.is_too_young(self.config, self.config.total_images)
        if is_young and (plan := next_run.after_end(self.out, self.config)):
            return self.out, Step("the run was very short. To train further in a new run, ", self._run(plan))
        plan = next_run.after_few_faces(self.out, self.config)
        step = Step(
            "start a new run", "; its ε adds up with that of this run" if self.config.privacy.active else ""
        )
        return self.out, Step(step, ": ", self._run(plan))

    def _restart(self, plan: NextRun, how: str) -> str:
        from facechain.gan.models.checkpoints import newest_state

        where = "again" if plan.start is None else f"from {plan.start}"
        remark = ""
        if self.config.privacy.active:
            remark = "; its ε adds to what this run has spent"
        elif plan.start is None and newest_state(self.out) is not None:
            remark = ", because no checkpoint is good enough to use with --from"
        return Step(f"start {where} {how}{remark}: ", self._run(plan))

    def _run(self, plan: NextRun) -> str:
        """Return advice to run the plan's command. If the command has a placeholder, explain it too."""
        step = Step("run ", Command(self._command(plan)))
        if plan.start is None and self._original_start() == (_UNKNOWN_START,):
            return Step(
                step,
                f", where {_UNKNOWN_START} is the file from which this run began, with SHA-256 {self.config.start_sha256}",
            )
        return step

    def _command(self, plan: NextRun) -> str:
        from facechain.gan.measuring.run_commands import generator_argument, unused_path
        from facechain.gan.models.checkpoints import newest_state
        from facechain.gan.real_faces.identities import PeopleRule
        from facechain.gan.training.train_generator import DEFAULT_CHECKPOINT_IMAGES, DEFAULT_HOLDOUT_SHARE

        config = plan.config
        out = self.out if newest_state(self.out) is None else unused_path(self._named_out)
        words = ["train", "--data", str(self.data), "--out", str(out), "--preset", config.preset]
        for name in self._original_start() if plan.start is None else (generator_argument(plan.start),):
            words += ["--from", name]
        words += ["--images", str(config.total_images)]
        for option, value, default in (
            ("--data-name", self.data_name, None),
            ("--seed", config.seed, 0),
            ("--holdout-share", self.holdout_share, DEFAULT_HOLDOUT_SHARE),
            ("--checkpoint-images", self.checkpoint_images, DEFAULT_CHECKPOINT_IMAGES),
            ("--detector", self.detector, None),
            ("--device", self.device, "auto"),
        ):
            words += [] if value == default else [option, str(value)]
        if config.people in {PeopleRule.TABLES_OR_FOLDERS, PeopleRule.FOLDERS_BY_FILE}:
            words.append("--folders-are-people")
        for assignment in plan.assignments():
            words += ["--set", assignment]
        several = ["torchrun", "--nproc-per-node", str(self.processes), "-m", "facechain.cli"]
        return join_words([*(several if self.processes > 1 else ["facechain"]), *words])

    def _original_start(self) -> tuple[str, ...]:
        """Return the `--from` values with which this run began.

        A resumed run knows only the hash of its starting weights. The result is then the built-in generator
        with that hash, or a placeholder.
        """
        from facechain.gan.models.generators.load_generator import BUILT_IN, find_built_in

        if not self.config.start_sha256:
            return ()
        if self.start:
            return self.start
        file = find_built_in(bytes.fromhex(self.config.start_sha256))
        return (next((name for name in BUILT_IN if BUILT_IN[name] == file), str(file or _UNKNOWN_START)),)


def train_again(index: KnownImages, run: Path, data: Path) -> str:
    """Return the advice to train a new generator on `data`, with the settings and the starting weights of `run`."""
    from facechain.gan.models.checkpoints import GENERATOR_FILE
    from facechain.gan.models.generators.load_generator import file_digest
    from facechain.gan.training.next_run import repeated
    from facechain.gan.training.resumed_settings import read_resumed_settings
    from facechain.gan.training.train_generator import DEFAULT_CHECKPOINT_IMAGES
    from facechain.media.privacy.facts import Fact

    if (own := read_resumed_settings(run)) is None:
        return Step(
            "run ", Command(join_words(["facechain", "train", "--data", str(data), "--out", f"{run}-new"]))
        )
    start = bytes.fromhex(own.config.start_sha256)
    parents = (Path(os.fsdecode(parent)) for parent in index.values(start, Fact.RUN))
    files = (
        file for parent in parents for file in parent.rglob(GENERATOR_FILE) if file_digest(file) == start
    )
    advice = TrainingAdvice(
        config=own.config,
        data=data,
        out=run,
        start=tuple(map(str, islice(files, 1))),
        holdout_share=own.holdout_share,
        checkpoint_images=DEFAULT_CHECKPOINT_IMAGES,
        detector=None,
        device="auto",
        processes=1,
    )
    return advice._run(repeated(own.config))  # noqa: SLF001 - of this module


def say_estimated_time(
    config: TrainingConfig, device: str, resumed: Path | None, *, gflop_per_image: float
) -> int | None:
    """Print and return how many seconds a run, or the rest of a `resumed` one, would train. None if it cannot run here."""
    from facechain.gan.base.device import open_device
    from facechain.gan.models.checkpoints import newest_state
    from facechain.gan.training.speed_trial import images_per_second

    try:
        where = open_device(device, bf16=config.bf16)
        speed = images_per_second(config, where, gflop_per_image)
    except (ExplainedError, MemoryError, RuntimeError) as error:  # the run may be meant for another machine
        say(f"the time cannot be estimated on this machine: {_lack_of_memory(error) or cause_of(error)}")
        return None
    state = None if resumed is None else newest_state(resumed)
    left = max(0, config.total_images - (0 if state is None else int(state.parent.name)))
    say(f"training on {left:,} images takes about {duration_text(left / speed)} here ({where.label})")
    return round(left / speed)


def checkpoint_interval(out: Path | None, option: int, *, resume: bool) -> int:
    """Return the value of `--checkpoint-images`. A resumed run keeps its own, unless the user gave the option."""
    from facechain.gan.training.checkpoint_interval import read_checkpoint_interval

    if resume and out is not None and is_default("checkpoint_images"):
        return read_checkpoint_interval(out) or option
    return option


@contextmanager
def explaining_lack_of_memory() -> Iterator[None]:
    """Turn an out-of-memory error while loading the networks and faces into an error with advice.

    The advice does not suggest a smaller batch, which would not help at this point.
    """
    try:
        yield
    except (MemoryError, RuntimeError) as error:
        if (cause := _lack_of_memory(error)) is None:
            raise
        is_gpu = re.search(GPU_OUT_OF_MEMORY, str(error))
        raise RefusedError(
            cause, advice=changed_command({"--device": "cpu"}) if is_gpu else _SMALLER
        ) from error


@contextmanager
def advising_to_resume(out: Path) -> Iterator[None]:
    """Advise `--resume` after a lack of memory, a GPU failure or a lost process, if `out` has a checkpoint.

    Such failures are often temporary. A new run would lose the work so far, and spend a private run's ε again.
    """
    from facechain.gan.base.errors import LostProcessError
    from facechain.gan.models.checkpoints import newest_state

    try:
        yield
    except LostProcessError as error:
        if newest_state(out) is not None:
            error.advice = Step(error.advice, ". If one of them was killed, ", _continue_from_checkpoint())
        raise
    except (MemoryError, RuntimeError, RefusedError) as error:
        original = error.__cause__ if isinstance(error, RefusedError) else error
        cause, when = _lack_of_memory(original), "memory is free"
        if cause is None and re.search(GPU_OUTAGE, str(original)):
            cause, when = f"the GPU failed ({_first_sentences(original)})", "the GPU works"
        if cause is None or newest_state(out) is None:
            raise
        advice = Step(f"when {when} again, ", _continue_from_checkpoint())
        if isinstance(error, RefusedError):
            advice = joined(". Only if that fails too, ", advice, advice_of(error))
        raise RefusedError(cause, advice=advice) from error


def _continue_from_checkpoint() -> str:
    context = click.get_current_context(silent=True)
    option = "--auto-resume" if context and context.params.get("auto_resume") else "--resume"
    # The options of torchrun are unknown here, so its command cannot be printed.
    command = changed_command({option: None}, () if "RANK" in os.environ else None)
    return Step("continue from the last checkpoint: ", command)


def _first_sentences(error: BaseException | None) -> str:
    return ". ".join(str(error).strip().partition("\n")[0].split(". ")[:2]).rstrip(".")


def _lack_of_memory(error: BaseException | None) -> str | None:
    """Return a message that says whether GPU or main memory ran out, or None for any other error.

    PyTorch raises RuntimeError in both cases, so only the error's text distinguishes them.
    """
    if re.search(GPU_OUT_OF_MEMORY, str(error)):
        return f"the GPU is out of memory ({_first_sentences(error)})"
    if isinstance(error, MemoryError) or re.search("DefaultCPUAllocator|bad_alloc", str(error)):
        return "this machine is out of memory"
    return None
