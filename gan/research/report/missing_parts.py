"""Says how to add what a report lacks: the command that measures it, and the report command that then finds it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from facechain.consensus.base.steps import Command, Step
from facechain.gan.measuring.possible_steps import EVALUATED_MAX, estimated_steps
from facechain.gan.measuring.run_commands import UNKNOWN_DATA, RunCommands, command, unused_path
from facechain.system.command_lines import quote_word

_NO_RUN: Final = Step("this needs the generator's run folder, which is not available")
_TOO_FEW: Final = Step("this needs a run with more people, both in training and held out")
_EVALUATED: Final = ("distances", "pixels", "levels", "speed", "codec")


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportAdvice:
    """The advice for one report."""

    commands: RunCommands
    options: Mapping[str, Path | None] = field(default_factory=dict)
    """The paths that the report was made with, by the names of their options."""

    dataset: Mapping[str, Any] = field(default_factory=dict)
    """The content of the run's `dataset.json`."""

    def evaluation(self, *options: str) -> Step:
        if (count := estimated_steps(self.dataset).evaluated_count) is None:
            return _TOO_FEW
        given = self.options.get("evaluation")
        out = given or self.commands.evaluation_folder()
        options += () if count == EVALUATED_MAX else ("--count", str(count))
        measure = self.commands.evaluate(out, *options, *(("--beside", given) if given else ()))
        return self._then(measure, evaluation=None if out == self.commands.generator else out)

    def privacy(self) -> Step:
        if not self._is_run:
            return _NO_RUN
        if not (possible := estimated_steps(self.dataset)).has_privacy_report:
            return _TOO_FEW
        return self._then(self.commands.privacy_report(possible.report_options))

    def batch(self, *options: str) -> Step:
        out = unused_path(self.commands.sibling("-batch"))
        return self._then(Command(" ".join((self.commands.produce(out), *options))), batch=out, receipt=None)

    def receipt(self) -> Step:
        batch = self.options.get("batch") or unused_path(self.commands.sibling("-batch"))
        file = unused_path(self.commands.sibling("-receipt"), ".json")
        submit = command("submit", "--batch", batch, "--wait", 1, "--json")
        step = self._then(Command(f"{submit} > {quote_word(str(file))}"), batch=batch, receipt=file)
        return Step("once you want to publish the batch, ", step)

    def by_part(self) -> dict[str, Step]:
        """Return the advice for each optional part of the report's page, by its key in `PARTS`."""
        data, study = self.commands.data or UNKNOWN_DATA, unused_path(self.commands.sibling("-ablation"))
        beside = _explained(Step("run ", self._report(faces=data)))
        with_state = Step("this needs the run's training state, and an evaluation: ", self.evaluation())
        return {
            **dict.fromkeys(("claims", "others"), Step()),
            **dict.fromkeys(("samples", "losses", "cost"), _NO_RUN),
            **dict.fromkeys(_EVALUATED, self.evaluation()),
            **dict.fromkeys(("matrix", "roc"), with_state if self._is_run else _NO_RUN),
            **dict.fromkeys(("clustering", "scatter", "medoids", "sizes"), self.batch()),
            **dict.fromkeys(("sheet", "trail"), self.receipt()),
            "inception": self.evaluation("--network", "inception-torchvision"),
            "beside": _TOO_FEW if self.dataset.get("heldout_images") == 0 else beside,
            "ablation": self._then(command("ablation", "--data", data, "--out", study), ablation=study),
            "privacy": self.privacy(),
            "expression": self.batch("--expression"),
            "mining": Step("run ", self._report(mining_blocks=64)),
        }

    def by_part_of_batch(self) -> dict[str, Step]:
        """Return the advice for the optional parts of a report that has only a batch."""
        lacking = Step("the batch folder does not have the data for it")
        return {
            **dict.fromkeys(("samples", "clustering", "scatter", "medoids", "sizes", "privacy"), lacking),
            **dict.fromkeys(("sheet", "trail"), self.receipt()),
            "expression": Step("produce a batch with --expression"),
            "mining": Step("run ", self._report(mining_blocks=64)),
        }

    @property
    def _is_run(self) -> bool:
        return isinstance(self.commands.generator, Path)

    def _then(self, first: Command, **options: Path | None) -> Step:
        return _explained(Step("run ", first, ", and then ", self._report(**options)))

    def _report(self, **options: Path | str | int | None) -> Command:
        return self.commands.report(**{**self.options, **options})


def first_command_of(step: Step) -> Step:
    """Return advice up to its first command, without the report that follows it."""
    return _explained(Step(*step.parts[: step.parts.index(step.commands[0]) + 1]))


def _explained(step: Step) -> Step:
    has_placeholder = any(UNKNOWN_DATA in line.split() for line in step.commands)
    return Step(step, f", where {UNKNOWN_DATA} is the training data") if has_placeholder else step
