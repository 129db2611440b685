"""Builds the commands that lead from a training run to its report: evaluate, privacy-report, produce and report.

Each of these commands ends by naming the next one, and a report names those whose results it lacks. All of them get
their commands from here, so that every one names the right generator and finds the results of the others.
"""

import glob
import itertools
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.steps import Command
from facechain.gan.base.errors import ReportError
from facechain.gan.base.json_files import read_document
from facechain.gan.models.generators.load_generator import BUILT_IN
from facechain.system.command_lines import join_words

UNKNOWN_DATA: Final = "FACES"
"""Stands for the real faces in a command, where their path is not known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunCommands:
    """The commands for one generator."""

    generator: Path | str
    """A run folder, a checkpoint's folder or a generator's file. Text is the name of a built-in generator."""
    data: Path | None = None
    is_private: bool = False
    """Whether it was trained with differential privacy."""
    device: str = "auto"

    @property
    def registers_evaluation(self) -> bool:
        """Whether the next batch registers an evaluation in `evaluation_folder`."""
        return isinstance(self.generator, Path) and not self.is_private

    def sibling(self, suffix: str) -> Path:
        """Return a path beside the run that is named after it, such as `run-batch` for the suffix "-batch"."""
        run = Path(self.generator)
        run = run.resolve() if run.name in {"", ".."} else run
        if run.parent.name == "checkpoints":
            run = run.parent.parent if run.parent.parent.name else run.resolve().parent.parent
        return run.with_name(f"{run.stem if run.is_file() else run.name}{suffix}")

    def evaluation_folder(self) -> Path:
        """Return the folder for a new evaluation."""
        return (
            Path(self.generator)
            if isinstance(self.generator, Path)
            else unused_path(self.sibling("-evaluation"))
        )

    def outside_evaluation(self, digest: bytes) -> Path | None:
        """Return the newest evaluation of the generator with this hash in a folder such as `run-evaluation`, if there is one."""
        first = self.sibling("-evaluation")
        files = first.parent.glob(f"{glob.escape(first.name)}*/evaluation.json")
        for file in sorted(files, key=lambda file: -file.stat().st_mtime):
            with suppress(ReportError, OSError):
                if (read_document(file) or {}).get("generator_sha256") == digest.hex():
                    return file.parent
        return None

    def evaluate(self, out: Path, *options: object) -> Command:
        words = ("--generator", self._name, "--data", self._data, *options, "--out", out)
        return command("evaluate", *words, *self._device)

    def privacy_report(self, options: Sequence[str] = ()) -> Command:
        return command("privacy-report", self._name, "--data", self._data, *options, *self._device)

    def produce(self, out: Path) -> Command:
        """Return the command that makes a batch without submitting it."""
        return command("produce", "--generator", self._name, "--no-submit", "--out", out, *self._device)

    def report(self, **paths: Path | str | int | None) -> Command:
        """Return the command for a report. Each of `paths` that is not None becomes the option of that name."""
        options = ((f"--{name.replace('_', '-')}", path) for name, path in paths.items() if path is not None)
        return command("report", self._name, *itertools.chain.from_iterable(options))

    @property
    def _name(self) -> str:
        return self.generator if isinstance(self.generator, str) else generator_argument(self.generator)

    @property
    def _data(self) -> Path | str:
        return self.data or UNKNOWN_DATA

    @property
    def _device(self) -> Iterable[str]:
        return () if self.device == "auto" else ("--device", self.device)


def command(*words: object) -> Command:
    """Return a facechain command with these arguments, quoted for the shell."""
    return Command(
        join_words(
            ["facechain", *(_path_argument(word) if isinstance(word, Path) else str(word) for word in words)]
        )
    )


def generator_argument(folder: Path) -> str:
    """Return a generator's path as an argument, with `./` if it is also the name of a built-in generator."""
    return f"./{folder}" if str(folder) in BUILT_IN else _path_argument(folder)


def _path_argument(path: Path) -> str:
    return f"./{path}" if str(path).startswith("-") else str(path)


def unused_path(path: Path, suffix: str = "") -> Path:
    """Return a path that does not exist yet: `path`, or `path` with a number such as `-2`, followed by `suffix`."""
    names = itertools.chain((path.name,), (f"{path.name}-{number}" for number in itertools.count(2)))
    return next(new for new in (path.with_name(name + suffix) for name in names) if not new.exists())
