"""Ends each command between `train` and `report` with the next one, ready to paste."""

from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.common.output import say
from facechain.cli.errors import ARGUMENTS
from facechain.cli.terminal_text import next_lines
from facechain.consensus.base.steps import Command, Step

if TYPE_CHECKING:
    from facechain.gan.measuring.possible_steps import PossibleSteps
    from facechain.gan.measuring.run_commands import RunCommands
    from facechain.gan.models.generators.generation import AnyGenerator
    from facechain.gan.real_faces.datasets import FaceSet
    from facechain.gan.real_faces.identities import PeopleRule


def say_next(step: str) -> None:
    """Print the next step on stderr, as the last line of a command."""
    for line in next_lines(step):
        say(line)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunSteps:
    """The steps after a training run. Each method passes over the steps for which the run has too few faces."""

    commands: RunCommands
    possible: PossibleSteps

    @classmethod
    def of(
        cls, commands: RunCommands, faces: FaceSet, *, people: PeopleRule, holdout_share: float
    ) -> RunSteps:
        from facechain.gan.measuring.possible_steps import PossibleSteps

        run = commands.generator if isinstance(commands.generator, Path) else None
        possible = PossibleSteps.of(faces, people=people, holdout_share=holdout_share, run=run)
        return cls(commands=commands, possible=possible)

    def evaluation(self) -> Step:
        if (count := self.possible.evaluated_count) is None:
            return self.privacy_report()
        evaluate = self.commands.evaluate(self.commands.evaluation_folder(), "--count", count)
        if self.commands.registers_evaluation:
            return Step(
                "to measure the generator, and register the figures with its next batch, run ", evaluate
            )
        return Step("to measure the generator, without registering the figures, run ", evaluate)

    def privacy_report(self) -> Step:
        if not self.possible.has_privacy_report:
            return self.batch()
        return Step(
            "to test whether the generator reveals its training faces, run ",
            self.commands.privacy_report(self.possible.report_options),
        )

    def batch(self) -> Step:
        from facechain.gan.measuring.run_commands import unused_path

        produce = self.commands.produce(unused_path(self.commands.sibling("-batch")))
        if self.commands.is_private:
            return Step("to make a batch, run ", produce)
        return Step("to make a batch without the faces that are too close to a training face, run ", produce)


def run_of(loaded: AnyGenerator) -> Path | None:
    """Return the folder by which later commands find a trained generator, or None if it is built in or a loose file."""
    from facechain.gan.models.generators.load_generator import find_generator, run_folder
    from facechain.media.built_in_generators import built_in_generator

    folder = loaded.path.parent
    has_run = (run_folder(loaded.path) / "dataset.json").is_file() and loaded.path.stem == "generator"
    if built_in_generator(loaded.digest) or not has_run or find_generator(folder) != loaded.path:
        return None
    return folder


def _submission_options() -> list[str]:
    """Return the options of the running command that `submit` needs too. A URL with a password is not repeated."""
    arguments = click.get_current_context().meta.get(ARGUMENTS, ())
    words = [part for word in arguments for part in (word.split("=", 1) if word.startswith("--") else [word])]
    pairs = (pair for pair in pairwise(words) if pair[0] in {"--key", "--data-dir", "--api"})
    return [
        word for option, value in pairs if option != "--api" or "@" not in value for word in (option, value)
    ]


def signing_command(*words: object) -> Command:
    """Return a command with the key, the node and the data directory of the running one."""
    from facechain.gan.measuring.run_commands import command

    return command(*words, *_submission_options())


def say_after_batch(batch: Path, loaded: AnyGenerator | None) -> None:
    """Print what follows `produce --no-submit`: a report if the generator `loaded` can have one, or else `submit`."""
    from facechain.gan.measuring.run_commands import RunCommands, unused_path
    from facechain.gan.models.generators.onnx_generator import OnnxGenerator

    submit = Step("to register the batch, run ", signing_command("submit", "--batch", batch))
    if loaded is None or isinstance(loaded, OnnxGenerator) or (run := run_of(loaded)) is None:
        say_next(submit)
        return
    from facechain.gan.measuring.metrics.merge_evaluations import evaluation_folder  # loads PyTorch

    commands = RunCommands(generator=run)
    evaluation = (
        None
        if (evaluation_folder(run) / "evaluation.json").is_file()
        else commands.outside_evaluation(loaded.digest)
    )
    out = unused_path(commands.sibling("-report"), ".html")
    report = commands.report(evaluation=evaluation, batch=batch, out=out)
    say_next(Step("to see the run and this batch on one page before you submit it, run ", report))
