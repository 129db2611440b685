"""Prints or saves the results of auditing batches and many images, and sums them up."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

import click

from ...node.client.auditing.data_set_result import most_severe_code
from ..common.output import emit, emit_report, say, show
from ..errors import ExitCode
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
    from ...node.client.auditing.batch_result import BatchAudit
    from ...node.client.auditing.bulk_audit import Audited
    from ...node.client.auditing.data_set_result import DataSetAudit
    from ..output_formatting.audit_file import AuditFile

subset_option = click.option(
    "--subset",
    is_flag=True,
    help="Accept a data set that has only some images of its batch, or has them under other names.",
)


class AuditOutput:
    """Writes one line for each image to `file`, which is open at `path`, or else to standard output."""

    def __init__(self, file: AuditFile | None, path: Path | None, *, as_json: bool) -> None:
        self.file = file
        self._path = path
        self._as_json = as_json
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
        """Whether every image gets a line, also where a report sums them up."""
        return self._as_json or self.file is not None

    def start(self, contents: Contents) -> None:
        """Note that the following lines are about these contents."""
        self._not_checked = contents.unchecked_files(())

    def add(self, item: Audited) -> None:
        """Write the line of one image."""
        if self.file is None:
            show(json_line(item, self._not_checked) if self._as_json else text_line(item))
            self._printed.append(row_of(item))
        else:
            self.file.add(item, self._not_checked)

    def add_loose(self, item: Audited, is_file: bool) -> None:  # noqa: FBT001 - a callback
        """Write the line of an image that is in no batch folder. One in a shard or a table is left to the report."""
        if is_file or self.has_lines:
            self.add(item)

    def add_single(self, item: Audited) -> None:
        """Write the line of an image that no batch's report will cover."""
        self.add(item)
        if item.audit is not None and item.audit.primary is not None:
            self._counts.add(item.audit.reproduction, item.audit.primary.story)
            self._lacks_network |= item.exit_code is ExitCode.UNVOUCHED and not item.audit.network_trusted

    def add_batch(self, found: BatchAudit) -> None:
        """Print the report on a batch."""
        from ..output_formatting.batch_audit import batch_json, batch_lines

        self._batches.append(batch_json(found))
        self._codes.add(found.exit_code)
        self._report(batch_lines(found))

    def end_data_set(self, found: DataSetAudit) -> None:
        """Print the report on a data set's loose images, and cancel the saved lines on files that are gone."""
        from ..output_formatting.loose_audit import loose_json, loose_lines

        self._codes.add(found.exit_code)
        self._not_checked = ()
        if found.loose is not None:
            self._loose.append(loose_json(found.loose))
            self._report(loose_lines(found.loose))
        if self.file is not None:
            self.file.settle(f"{found.path}/", only_faults=False)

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
