"""Prints or saves the results of `audit` and `verify` for a set or a list, and sums them up in one exit code."""

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import IO, TYPE_CHECKING, Any, Final

from facechain.cli.common.output import emit, say, show, show_fitted
from facechain.cli.errors import ExitCode
from facechain.cli.output_formatting.answer import EXACT_RULE, PASSED, Answer, remedy, result_with
from facechain.cli.output_formatting.audit import audit_answer
from facechain.cli.output_formatting.bulk_audit_lines import (
    RegenerationCounts,
    ResultRow,
    json_line,
    row_of,
    summary,
    summary_line,
    text_line,
)
from facechain.cli.terminal_text import next_lines
from facechain.client.auditing.data_set.results import (
    BatchAudit,
    DataSetAudit,
    most_severe_code,
    severity_of,
)
from facechain.consensus.base.steps import Step

if TYPE_CHECKING:
    from facechain.cli.output_formatting.audit_file import AuditFile
    from facechain.client.auditing.image.bulk_audit import Audited

    from .next_commands import NextCommands

_ONLY_HASHES: Final = (
    "Only the listed hashes were checked, not the files themselves. To check a file, pass its path."
)
_ONLY_A_PART: Final = "This is only part of the result; the overall result is shown above."
_NEW_FILE: Final = Step("to get a result for this set alone, pass a new file to --out")


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputOptions:
    """The options of a command that decide what it prints."""

    as_json: bool
    verbose: bool = False
    exact: bool = False
    regenerate: bool = False
    """Whether a saved result counts only if its image was generated again."""
    is_list: bool = False
    """Whether several things are audited, so that each file gets a line."""
    listed_as: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The file names that a list of checksums has for each hash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetVerdict:
    """The finished audit of a batch or a data set, in words."""

    found: BatchAudit | DataSetAudit
    answers: Sequence[Answer]
    """One answer for each batch, and one for the other images unless they got lines instead."""
    remarks: Sequence[str] = ()
    """The lines on files beside the batch folders, if those files need no answer."""


class AuditOutput:
    """Writes a line for each image to `file` or else to standard output, and prints the verdict on each set."""

    def __init__(self, options: OutputOptions, commands: NextCommands, file: AuditFile | None = None) -> None:
        self.options = options
        self.commands = commands
        self.file = file
        self._seen: set[str] = set()
        self._printed: list[ResultRow] = []
        self._counts = RegenerationCounts()
        self._batches: list[dict[str, Any]] = []
        self._loose: list[dict[str, Any]] = []
        self._codes: set[int] = set()
        self._is_exact: bool | None = None
        """Whether all subjects so far are exact folders. None before the first."""
        self._has_answer = False
        self._step: Step | None = None
        """The remedy for the first image of a list that has one."""

    @property
    def is_on_terminal(self) -> bool:
        """Whether the lines go to a terminal, where they already show the progress."""
        return self.file is None and sys.stdout.isatty()

    @property
    def has_lines(self) -> bool:
        """Whether --json or --out asks for a line on every image."""
        return self.options.as_json or self.file is not None

    @property
    def is_brief(self) -> bool:
        """Whether a set gets only its answer, and no line of text for any image."""
        return not (self.options.is_list or self.options.verbose)

    @property
    def lists_plain_folders(self) -> bool:
        """Whether a folder of nothing but image files gets no answer, as if its files had been named one by one."""
        return self.has_lines or self.options.is_list

    def has_result(self, name: str, read: Callable[[], bytes] | None = None) -> bool:
        """Return whether this run has met the image before, or an earlier run has saved a result for its bytes."""
        if name in self._seen:
            return True
        self._seen.add(name)
        return self.file is not None and self.file.has(name, read, regenerated=self.options.regenerate)

    def add(self, item: Audited, not_checked: Sequence[str] = (), *, held: IO[str] | None = None) -> None:
        """Write the line of one image. A line of JSON goes to `held`, if the caller wants to print it later."""
        if self.file is not None:
            self.file.add(item, not_checked)
            return
        self._printed.append(row_of(item))
        if held is not None:
            held.write(f"{json_line(item, not_checked)}\n")
        elif self.options.as_json:
            show(json_line(item, not_checked, exact=False))
        else:
            show_fitted(text_line(item))

    def add_single(self, item: Audited) -> None:
        """Write the result for an image that no answer about a set will cover."""
        self._is_exact = False
        audit = item.audit
        if self.options.exact and audit is not None and not self.lists_plain_folders:
            # The only line would begin with the image's own result, although the command fails.
            self._print(audit_answer(audit, detect=self.commands.detect(item.name)).as_not_exact())
            return
        self.add(replace(item, listed_as=tuple(self.options.listed_as.get(item.name, ()))))
        if audit is not None and audit.primary is not None:
            self._counts.add(audit.reproduction, audit.provenance)
        if item.exit_code and audit is not None and audit.judgement is not None:
            self._step = self._step or remedy(audit.judgement.reasons, is_trusted=audit.network_trusted)

    def report(self, verdict: SetVerdict) -> None:
        """Print the verdict on a set, beginning with the answer that decides the exit code."""
        self._record(verdict.found)
        for answer in self._final_answers(verdict):
            self._print(answer)
        for line in verdict.remarks:
            (say if self._is_stdout_taken else show_fitted)(line)

    def _record(self, found: BatchAudit | DataSetAudit) -> None:
        """Keep what the summary needs of a set, and cancel the saved faults of its files that are gone."""
        self._codes.add(found.exit_code)
        self._is_exact = found.is_exact and self._is_exact is not False
        if isinstance(found, BatchAudit):
            self._batches.append(found.to_json())
            return
        self._batches += (batch.to_json() for batch in found.batches)
        if found.loose is not None and not found.loose.is_plain:
            self._loose.append(found.loose.to_json())
        if self.file is not None:
            self.file.settle(f"{found.path}/")

    def _final_answers(self, verdict: SetVerdict) -> list[Answer]:
        """Return a set's answers, the most severe first. Unless the whole set has passed, none says VERIFIED."""
        answers = list(verdict.answers)
        if self.options.exact and not verdict.found.is_exact:
            answers = [answer.as_not_exact() for answer in answers]
        if answers and not self.options.is_list:
            answers += self._answer_for_lines(most_severe_code(answer.exit_code for answer in answers))
        answers.sort(key=lambda answer: -severity_of(answer.exit_code))
        if not any(answer.exit_code for answer in answers):
            return answers
        return [
            answer
            if answer.exit_code
            else replace(answer, result=PASSED, notes=[_ONLY_A_PART, *answer.notes])
            for answer in answers
        ]

    def _answer_for_lines(self, exit_code: int) -> list[Answer]:
        """Return an answer about the lines on single images, if one of them is more severe than `exit_code`.

        That happens if the file of --out has failures from an earlier run.
        """
        content = self._summary()
        if severity_of(content["exit_code"]) <= severity_of(exit_code):
            return []
        where = "" if self.file is None else f"in {self.file.path}, "
        step = None if self.file is None else _NEW_FILE
        return [
            Answer(
                result=result_with(content["exit_code"]), headline=where + summary_line(content), step=step
            )
        ]

    @property
    def _is_stdout_taken(self) -> bool:
        return self.options.as_json or bool(self._printed)

    def _print(self, answer: Answer) -> None:
        """Print an answer: as a message, if standard output has JSON or a line for each image."""
        if self._has_answer:
            (say if self._is_stdout_taken else show)("")
        self._has_answer = True
        self._codes.add(answer.exit_code)
        (answer.say if self._is_stdout_taken else answer.emit)(verbose=self.options.verbose)

    def _summary(self) -> dict[str, Any]:
        return summary(self._printed if self.file is None else self.file.rows)

    def finish(self, codes: Iterable[int] = ()) -> int:
        """Print the summary, and return the most severe exit code of all results and of `codes`."""
        content, is_exact = self._summary(), bool(self._is_exact)
        if self.options.exact or self._batches or self._loose:
            content["exact"] = is_exact
        if self.options.exact and not is_exact and ExitCode.FAILED not in self._codes:
            say(f"NOT EXACT: {EXACT_RULE}.")
            self._codes.add(ExitCode.FAILED)
        content["exit_code"] = int(most_severe_code((content["exit_code"], *self._codes, *codes)))
        tried = self._counts.tried + sum(item["tried"] for item in self._loose)
        reproduced = self._counts.reproduced + sum(item["reproduced"] for item in self._loose)
        if tried:
            content |= {"tried": tried, "reproduced": reproduced}
        if self._batches:
            content["batches"] = self._batches
        if self._loose:
            content["data_sets"] = self._loose
        self._say_summary(content)
        return int(content["exit_code"])

    def _say_summary(self, content: dict[str, Any]) -> None:
        for line in self._counts.lines():
            say(line)
        if self.options.listed_as:
            say(_ONLY_HASHES)
        if self.file is not None:
            lines = [f"{self.file.path}: {summary_line(content)}"]
            if count := self.file.earlier_count:
                content["from_earlier_run"] = count
                lines.append(_earlier_line(count))
            emit(content, as_json=self.options.as_json, lines=())
            for line in () if self.options.as_json else lines:
                show_fitted(line)
        elif self._printed:
            say(summary_line(content))
        for line in next_lines(self._step):
            say(line)


def _earlier_line(count: int) -> str:
    which = (
        "1 result is from an earlier run and does"
        if count == 1
        else f"{count:,} results are from an earlier run and do"
    )
    return f"{which} not cover later withdrawals. To audit everything again, pass a new file to --out."
