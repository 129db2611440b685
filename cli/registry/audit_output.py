"""Prints or saves the results of auditing batches and many images, and sums them up."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from ..common.output import emit, emit_report, say, show
from ..errors import ExitCode
from ..output_formatting.bulk_audit_lines import (
    RegenerationCounts,
    ResultRow,
    json_line,
    most_severe_code,
    row_of,
    summary,
    summary_line,
    text_line,
)

if TYPE_CHECKING:
    from pathlib import Path

    from ...node.client.auditing.batch_result import BatchAudit
    from ...node.client.auditing.bulk_audit import Audited
    from ..output_formatting.audit_file import AuditFile


class AuditOutput:
    """Writes one line for each image to `file`, which is open at `path`, or else to standard output."""

    def __init__(self, file: AuditFile | None, path: Path | None, *, as_json: bool) -> None:
        self.file = file
        self._path = path
        self._as_json = as_json
        self._printed: list[ResultRow] = []
        self._counts = RegenerationCounts()
        self._batches: list[dict[str, Any]] = []
        self._codes: set[int] = set()
        self._lacks_network = False

    @property
    def is_on_terminal(self) -> bool:
        """Whether the lines go to a terminal, where they already show the progress."""
        return self.file is None and sys.stdout.isatty()

    def add(self, item: Audited) -> None:
        """Write the line of one image."""
        if self.file is None:
            show(json_line(item) if self._as_json else text_line(item))
            self._printed.append(row_of(item))
        else:
            self.file.add(item)

    def add_single(self, item: Audited) -> None:
        """Write the line of an image that no batch's report will cover."""
        self.add(item)
        if item.audit is not None and item.audit.primary is not None:
            self._counts.add(item.audit.reproduction, item.audit.primary.story)
            self._lacks_network |= item.exit_code is ExitCode.UNVOUCHED and not item.audit.network_trusted

    def add_batch(self, found: BatchAudit) -> None:
        """Print the report on a batch: as a message, if standard output has JSON or a line for each image."""
        from ..output_formatting.batch_audit import batch_json, batch_lines

        self._batches.append(batch_json(found))
        self._codes.add(found.exit_code)
        if self._as_json or self._printed:
            for line in batch_lines(found):
                say(line)
        else:
            emit_report(None, as_json=False, lines=batch_lines(found))

    def finish(self, codes: Iterable[int] = ()) -> int:
        """Print the summary, and return the most severe exit code of all results and of `codes`."""
        content = summary(self._printed if self.file is None else self.file.rows)
        content["exit_code"] = int(most_severe_code((content["exit_code"], *self._codes, *codes)))
        if self._counts.tried:
            content |= {"tried": self._counts.tried, "reproduced": self._counts.reproduced}
        if self._batches:
            content["batches"] = self._batches
        for line in self._counts.lines():
            say(line)
        if self._lacks_network:
            say("What to do: give the network that you trust with --trust-network")
        if self.file is not None:
            emit(content, as_json=self._as_json, lines=[f"{self._path}: {summary_line(content)}"])
        elif self._printed:
            say(summary_line(content))
        return int(content["exit_code"])
