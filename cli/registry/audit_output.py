"""Prints or saves the results of auditing batches and many images, and sums them up."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from tempfile import SpooledTemporaryFile
from typing import IO, TYPE_CHECKING, Any, Final

from facechain.cli.common.output import emit, say, say_left_out, show, show_fitted
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.output_formatting.answer import Answer, remedy
from facechain.cli.output_formatting.bulk_audit_lines import (
    FOLDER_EXACT,
    RegenerationCounts,
    ResultRow,
    json_line,
    printable_name,
    row_of,
    summary,
    summary_line,
    text_line,
)
from facechain.cli.output_formatting.image_findings import ImageFindings
from facechain.cli.terminal_text import next_lines
from facechain.consensus.base.steps import Plan, Step
from facechain.media.files.image_finder import SHOWN_MAX, join_names
from facechain.node.client.auditing.data_set.audit_options import AuditListener

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.cli.output_formatting.audit_file import AuditFile
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.reader import Contents
    from facechain.node.client.auditing.data_set.results import BatchAudit, DataSetAudit, LooseAudit
    from facechain.node.client.auditing.image.bulk_audit import Audited

    from .next_commands import NextCommands

_HELD_IN_MEMORY_BYTES: Final = 2**24
_ONLY_HASHES: Final = (
    "Only the listed hashes were checked, and not the files. To check a file, give its path."
)


class AuditOutput(AuditListener):
    """Writes one line for each image to `file`, which is open at `path`, or else to standard output."""

    sums_up_plain_folders = False

    def __init__(
        self,
        file: AuditFile | None,
        path: Path | None,
        commands: NextCommands,
        *,
        as_json: bool,
        regenerate: bool = False,
        exact: bool = False,
        verbose: bool = False,
    ) -> None:
        """With `regenerate`, a saved result counts only if its image was generated again. `exact` is --exact."""
        super().__init__()
        self.file = file
        self.prints_every_image = False
        """Whether the images of a batch are printed as text too, and not only summed up."""
        self.prints_loose_files = True
        self.refuses_plain_folder: UsageError | None = None
        """The error for a plain folder, if the command's options do not suit one."""
        self.is_list = True
        """Whether several things are audited, so that each file gets a line."""
        self.listed_as: Mapping[str, Sequence[str]] = {}
        """The file names that a list of checksums has for each hash."""
        self._verbose = verbose
        self._findings = ImageFindings()
        self._has_shown_images = False
        self._path = path
        self._commands = commands
        self._needs_exact = exact
        self._exact: bool | None = None
        """Whether all subjects so far are exact. None before the first."""
        self._held: IO[str] | None = None
        """The lines of JSON that wait until it is known whether their folder is exact."""
        self._as_json = as_json
        self._regenerate = regenerate
        self._seen: set[str] = set()
        self._is_plain = False
        self._printed: list[ResultRow] = []
        self._counts = RegenerationCounts()
        self._batches: list[dict[str, Any]] = []
        self._loose: list[dict[str, Any]] = []
        self._not_checked: Sequence[str] = ()
        self._has_report = False
        self._codes: set[int] = set()
        self._step: Step | None = None
        """The remedy for the first image of a list that has one."""

    @property
    def is_on_terminal(self) -> bool:
        """Whether the lines go to a terminal, where they already show the progress."""
        return self.file is None and sys.stdout.isatty()

    @property
    def has_lines(self) -> bool:
        """Whether --json or --out asks for a line on every image."""
        return self._as_json or self.file is not None

    @property
    def is_brief(self) -> bool:
        """Whether a set gets only its answer, and no line of text for any image."""
        return not (self.is_list or self._verbose)

    @property
    def _lists_plain_folders(self) -> bool:
        """Whether a folder of nothing but image files gets no answer, as if its files had been named one by one."""
        return self.has_lines or self.is_list

    @property
    def needs_every_image(self) -> bool:
        return self._is_plain or self.has_lines or self.prints_every_image

    def proof(self, batch: RegisteredBatch, name: str) -> None:
        self._commands.note_proof(batch, name)

    def start(self, contents: Contents, *, is_plain: bool) -> None:
        from facechain.node.client.auditing.data_set.exact_folder import why_other_entries

        if is_plain and self.refuses_plain_folder is not None:
            raise self.refuses_plain_folder
        self._is_plain, self._findings = is_plain, ImageFindings(contents.subject_prefix)
        self._not_checked = () if is_plain else contents.unchecked_files(())
        if is_plain:
            say_left_out(contents.left_out())
            remarks = self._findings.problems({}, contents.remarks()) if self._lists_plain_folders else {}
            for (_, cause), names in remarks.items():
                say(f"note: {join_names(names)}: {cause}")
        elif self._as_json and self.file is None and why_other_entries(contents) is None:
            self._held = SpooledTemporaryFile(_HELD_IN_MEMORY_BYTES, "w+", encoding="utf-8")  # noqa: SIM115 - see `release`

    def has_result(self, name: str, read: Callable[[], bytes] | None = None) -> bool:
        """Return whether this run has met the image before, or an earlier run has saved a result for its bytes."""
        if name in self._seen:
            return True
        self._seen.add(name)
        return self.file is not None and self.file.has(name, read, regenerated=self._regenerate)

    def image(self, item: Audited, *, is_loose_file: bool = False) -> None:
        self._commands.note_image(item)
        self._findings.add(item)
        is_listed = self._is_plain or self.prints_every_image or (is_loose_file and self.prints_loose_files)
        if self._is_plain and self._lists_plain_folders:
            self.add_single(item)
        elif self.has_lines or (is_listed and not self.is_brief):
            self.add(item)

    def other_batch(self, text: str) -> None:
        (say if self._as_json else show_fitted)(f"Caution: {printable_name(text)}.")

    def note(self, text: str) -> None:
        say(f"note: {text}")

    def add(self, item: Audited) -> None:
        """Write the line of one image."""
        if self.file is not None:
            self.file.add(item, self._not_checked)
            return
        self._printed.append(row_of(item))
        self._has_shown_images = True
        if self._held is not None:
            self._held.write(f"{json_line(item, self._not_checked)}\n")
        elif self._as_json:
            show(json_line(item, self._not_checked, exact=False))
        else:
            show_fitted(text_line(item))

    def release(self, *, is_exact: bool = False) -> None:
        """Print the lines that were held back."""
        if self._held is not None:
            with self._held as lines:
                self._held = None
                lines.seek(0)
                for line in lines:
                    show(json.dumps(json.loads(line) | {FOLDER_EXACT: is_exact}))

    def add_single(self, item: Audited) -> None:
        """Write the line of an image that no answer about a set will cover."""
        self.add(replace(item, listed_as=tuple(self.listed_as.get(item.name, ()))))
        self._exact = False
        audit = item.audit
        if audit is not None and audit.primary is not None:
            self._counts.add(audit.reproduction, audit.primary.story)
        if item.exit_code and audit is not None and audit.judgement is not None:
            self._step = self._step or remedy(audit.judgement.reasons, is_trusted=audit.network_trusted)

    def batch(self, found: BatchAudit) -> None:
        """Print the answer about a batch."""
        from facechain.cli.output_formatting.batch_audit import batch_answer, batch_json

        self.release(is_exact=found.is_exact)
        self._exact = found.is_exact and self._exact is not False
        self._batches.append(batch_json(found))
        self._codes.add(found.exit_code)
        answer = batch_answer(found, self._findings, is_offline=self._commands.api is None)
        self._report(replace(answer, step=answer.step or self._way_to_exact(found)))

    def _way_to_exact(self, found: BatchAudit) -> Step | None:
        if found.folder is None or found.is_exact or not found.are_contents_proven:
            return None
        if 0 < len(found.exact_without) <= SHOWN_MAX:
            return Step(f"to make the folder exact, delete {join_names(found.exact_without)}")
        if found.is_exact_if_unpacked:
            return Step("to get an exact folder, unpack the archive into a new folder, and check that")
        return self._commands.fetch_exact(found.batch, found.source, found.folder)

    def end_data_set(self, found: DataSetAudit) -> None:
        """Print the answer about a data set's loose images, and cancel the saved faults of files that are gone."""
        self._codes.add(found.exit_code)
        self._exact = found.is_exact and self._exact is not False
        self._not_checked, self._is_plain = (), False
        if found.loose is not None and not (found.loose.is_plain and self._lists_plain_folders):
            self._report_loose(found.loose)
        if self.file is not None:
            self.file.settle(f"{found.path}/")

    def _report_loose(self, found: LooseAudit) -> None:
        from facechain.cli.output_formatting.loose_audit import beside_batches_lines, loose_answer, loose_json

        if not found.is_plain:
            self._loose.append(loose_json(found))
        if found.images or found.exit_code:
            answer = loose_answer(found, self._findings, is_offline=self._commands.api is None)
            shares = found.shares if found.is_proven else ()
            steps = [self._commands.fetch_exact(share.batch, share.source, found.path) for share in shares]
            self._report(replace(answer, step=answer.step or Plan(*(steps if self._verbose else steps[:1]))))
        else:
            for line in beside_batches_lines(found):
                (say if self._is_stdout_taken else show_fitted)(line)

    @property
    def _is_stdout_taken(self) -> bool:
        return self._as_json or self._has_shown_images

    def _report(self, answer: Answer) -> None:
        """Print an answer: as a message, if standard output has JSON or a line for each image."""
        if self._has_report:
            (say if self._is_stdout_taken else show)("")
        self._has_report, self._findings = True, ImageFindings()
        (answer.say if self._is_stdout_taken else answer.emit)(verbose=self._verbose)

    def finish(self, codes: Iterable[int] = ()) -> int:
        """Print the summary, and return the most severe exit code of all results and of `codes`."""
        from facechain.node.client.auditing.data_set.results import most_severe_code

        content = summary(self._printed if self.file is None else self.file.rows)
        is_exact = bool(self._exact)
        if self._needs_exact or self._batches or self._loose:
            content["exact"] = is_exact
        if self._needs_exact and not is_exact:
            say("NOT EXACT: --exact accepts only a folder that has what `fetch` writes, and nothing else.")
            self._codes.add(ExitCode.FAILED)
        content["exit_code"] = int(most_severe_code((content["exit_code"], *self._codes, *codes)))
        if self._counts.tried:
            content |= {"tried": self._counts.tried, "reproduced": self._counts.reproduced}
        if self._batches:
            content["batches"] = self._batches
        if self._loose:
            content["data_sets"] = self._loose
            if (tried := sum(item["tried"] for item in self._loose)) or self._counts.tried:
                content["tried"] = tried + self._counts.tried
                content["reproduced"] = (
                    sum(item["reproduced"] for item in self._loose) + self._counts.reproduced
                )
        self._say_summary(content)
        return int(content["exit_code"])

    def _say_summary(self, content: dict[str, Any]) -> None:
        for line in self._counts.lines():
            say(line)
        if self.listed_as:
            say(_ONLY_HASHES)
        if self.file is not None:
            lines = [f"{self._path}: {summary_line(content)}"]
            if count := self.file.earlier_count:
                content["from_earlier_run"] = count
                lines.append(_earlier_line(count))
            emit(content, as_json=self._as_json, lines=())
            for line in () if self._as_json else lines:
                show_fitted(line)
        elif self._has_shown_images:
            say(summary_line(content))
        for line in next_lines(self._step):
            say(line)


def _earlier_line(count: int) -> str:
    which = (
        "1 answer is from an earlier run, and does"
        if count == 1
        else f"{count:,} answers are from an earlier run, and do"
    )
    return f"{which} not cover later withdrawals. To audit all again, name a new file with --out."
