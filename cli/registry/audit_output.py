"""Prints or saves the results of auditing batches and many images, and sums them up."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

import click

from ...node.client.auditing.data_set.listener import AuditListener
from ...node.client.auditing.data_set.results import most_severe_code
from ..common.output import emit, emit_report, say, say_left_out, show
from ..errors import ExitCode, UsageError
from ..output_formatting.bulk_audit_lines import (
    RegenerationCounts,
    ResultRow,
    json_line,
    row_of,
    summary,
    summary_line,
    text_line,
)

if TYPE_CHECKING:
    from pathlib import Path

    from ...media.dataset.reader import Contents
    from ...node.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from ...node.client.auditing.image.bulk_audit import Audited
    from ..output_formatting.audit_file import AuditFile

subset_option = click.option(
    "--subset",
    is_flag=True,
    help="Accept a data set that has only some images of its batch, or has them under other names.",
)


class AuditOutput(AuditListener):
    """Writes one line for each image to `file`, which is open at `path`, or else to standard output."""

    sums_up_plain_folders = False

    def __init__(
        self, file: AuditFile | None, path: Path | None, *, as_json: bool, regenerate: bool = False
    ) -> None:
        """With `regenerate`, a saved result counts only if its image was generated again."""
        super().__init__()
        self.file = file
        self.prints_every_image = False
        """Whether the images of a batch are printed as text too, and not only summed up."""
        self.prints_loose_files = True
        self.refuses_plain_folder: UsageError | None = None
        """The error for a plain folder, if the command's options do not suit one."""
        self._path = path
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
        self._lacks_network = False

    @property
    def is_on_terminal(self) -> bool:
        """Whether the lines go to a terminal, where they already show the progress."""
        return self.file is None and sys.stdout.isatty()

    @property
    def has_lines(self) -> bool:
        """Whether --json or --out asks for a line on every image."""
        return self._as_json or self.file is not None

    def start(self, contents: Contents, *, is_plain: bool) -> None:
        if is_plain and self.refuses_plain_folder is not None:
            raise self.refuses_plain_folder
        self._is_plain = is_plain
        self._not_checked = () if is_plain else contents.unchecked_files(())
        if is_plain:
            say_left_out(contents.left_out())

    def has_result(self, name: str) -> bool:
        """Return whether this run has met the image before, or an earlier run has saved its result."""
        if name in self._seen:
            return True
        self._seen.add(name)
        return self.file is not None and self.file.has(name, regenerated=self._regenerate)

    def image(self, item: Audited, *, is_loose_file: bool = False) -> None:
        if self._is_plain:
            self.add_single(item)
        elif self.has_lines or self.prints_every_image or (is_loose_file and self.prints_loose_files):
            self.add(item)

    def note(self, text: str) -> None:
        say(f"note: {text}")

    def add(self, item: Audited) -> None:
        """Write the line of one image."""
        if self.file is None:
            show(json_line(item, self._not_checked) if self._as_json else text_line(item))
            self._printed.append(row_of(item))
        else:
            self.file.add(item, self._not_checked)

    def add_single(self, item: Audited) -> None:
        """Write the line of an image that no batch's report will cover."""
        self.add(item)
        if item.audit is not None and item.audit.primary is not None:
            self._counts.add(item.audit.reproduction, item.audit.primary.story)
            self._lacks_network |= item.exit_code is ExitCode.UNVOUCHED and not item.audit.network_trusted

    def batch(self, found: BatchAudit) -> None:
        """Print the report on a batch."""
        from ..output_formatting.batch_audit import batch_json, batch_lines

        self._batches.append(batch_json(found))
        self._codes.add(found.exit_code)
        self._report(batch_lines(found))

    def end_data_set(self, found: DataSetAudit) -> None:
        """Print the report on a data set's loose images, and cancel the saved lines on files that are gone."""
        from ..output_formatting.loose_audit import loose_json, loose_lines

        self._codes.add(found.exit_code)
        self._not_checked, self._is_plain = (), False
        if found.loose is not None and not found.loose.is_plain:
            self._loose.append(loose_json(found.loose))
            self._report(loose_lines(found.loose))
        if self.file is not None:
            self.file.settle(f"{found.path}/", only_faults=found.loose is not None and found.loose.is_plain)

    def _report(self, lines: list[str]) -> None:
        """Print a report: as a message, if standard output has JSON or a line for each image."""
        lines = ["", *lines] if lines and self._has_report else lines
        self._has_report = True
        if self._as_json or self._printed:
            for line in lines:
                say(line)
        else:
            emit_report(None, as_json=False, lines=lines)

    def finish(self, codes: Iterable[int] = ()) -> int:
        """Print the summary, and return the most severe exit code of all results and of `codes`."""
        content = summary(self._printed if self.file is None else self.file.rows)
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
        for line in self._counts.lines():
            say(line)
        if self._lacks_network:
            say("What to do: give the network that you trust with --trust-network")
        if self.file is not None:
            emit(content, as_json=self._as_json, lines=[f"{self._path}: {summary_line(content)}"])
        elif self._printed:
            say(summary_line(content))
        return int(content["exit_code"])
