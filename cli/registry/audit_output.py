"""Prints or saves the results of auditing batches and many images, and sums them up."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Sequence
from tempfile import SpooledTemporaryFile
from typing import IO, TYPE_CHECKING, Any, Final

from facechain.cli.common.output import emit, emit_report, say, say_left_out, show
from facechain.cli.errors import ExitCode, UsageError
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
from facechain.node.client.auditing.data_set.audit_options import AuditListener
from facechain.node.client.auditing.data_set.results import most_severe_code

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.cli.output_formatting.audit_file import AuditFile
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.reader import Contents
    from facechain.node.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from facechain.node.client.auditing.image.bulk_audit import Audited
    from facechain.node.client.auditing.trust.fetched_batches import BatchSource

    from .next_commands import NextCommands

_HELD_IN_MEMORY_BYTES: Final = 2**24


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
        from facechain.cli.output_formatting.verified_files import VerifiedFiles

        """With `regenerate`, a saved result counts only if its image was generated again. `exact` is --exact."""
        super().__init__()
        self.file = file
        self.prints_every_image = False
        """Whether the images of a batch are printed as text too, and not only summed up."""
        self.prints_loose_files = True
        self.refuses_plain_folder: UsageError | None = None
        """The error for a plain folder, if the command's options do not suit one."""
        self.counts_verified_files = False
        """Whether the files that pass are only counted, and not printed one by one."""
        self._verbose = verbose
        self._counted = VerifiedFiles()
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
        self._lacks_network = False

    @property
    def is_on_terminal(self) -> bool:
        """Whether the lines go to a terminal, where they already show the progress."""
        return self.file is None and sys.stdout.isatty()

    @property
    def has_lines(self) -> bool:
        """Whether --json or --out asks for a line on every image."""
        return self._as_json or self.file is not None

    @property
    def needs_every_image(self) -> bool:
        return self._is_plain or self.has_lines or self.prints_every_image

    def proof(self, batch: RegisteredBatch, name: str) -> None:
        self._commands.note_proof(batch, name)

    def start(self, contents: Contents, *, is_plain: bool) -> None:
        from facechain.cli.output_formatting.data_set_statements import cause_rows
        from facechain.node.client.auditing.data_set.exact_folder import why_other_entries

        if is_plain and self.refuses_plain_folder is not None:
            raise self.refuses_plain_folder
        self._is_plain = is_plain
        self._not_checked = () if is_plain else contents.unchecked_files(())
        if is_plain:
            say_left_out(contents.left_out())
            for _, cause in cause_rows(contents.remarks()):
                say(f"note: {cause}")
        elif self._as_json and self.file is None and why_other_entries(contents) is None:
            self._held = SpooledTemporaryFile(_HELD_IN_MEMORY_BYTES, "w+", encoding="utf-8")  # noqa: SIM115 - see `release`

    def has_result(self, name: str) -> bool:
        """Return whether this run has met the image before, or an earlier run has saved its result."""
        if name in self._seen:
            return True
        self._seen.add(name)
        return self.file is not None and self.file.has(name, regenerated=self._regenerate)

    def image(self, item: Audited, *, is_loose_file: bool = False) -> None:
        self._commands.note_image(item)
        if self._is_plain:
            self.add_single(item)
        elif self.has_lines or self.prints_every_image or (is_loose_file and self.prints_loose_files):
            self.add(item)

    def other_batch(self, text: str) -> None:
        (say if self._as_json else show)(f"Caution: {printable_name(text)}.")

    def note(self, text: str) -> None:
        say(f"note: {text}")

    def add(self, item: Audited) -> None:
        """Write the line of one image."""
        if self.file is not None:
            self.file.add(item, self._not_checked)
            return
        self._printed.append(row_of(item))
        if self._count(item):
            return
        self._has_shown_images = True
        if self._held is not None:
            self._held.write(f"{json_line(item, self._not_checked)}\n")
        else:
            show(json_line(item, self._not_checked, exact=False) if self._as_json else text_line(item))

    def _count(self, item: Audited) -> bool:
        """Count a verified file instead of printing its line, if that is wanted. Return whether it was counted."""
        audit = item.audit
        if not self.counts_verified_files or self.has_lines or item.exit_code is not ExitCode.OK:
            return False
        if audit is None or audit.primary is None or (provenance := audit.primary.story) is None:
            return False
        if self._is_plain:  # any other folder gets a report
            self._counted.add(audit, provenance, is_from_link=item.network_from_link)
        return True

    def release(self, *, is_exact: bool = False) -> None:
        """Print the lines that were held back."""
        if self._held is not None:
            with self._held as lines:
                self._held = None
                lines.seek(0)
                for line in lines:
                    show(json.dumps(json.loads(line) | {FOLDER_EXACT: is_exact}))

    def add_single(self, item: Audited) -> None:
        """Write the line of an image that no batch's report will cover."""
        self.add(item)
        self._exact = False
        if item.audit is not None and item.audit.primary is not None:
            self._counts.add(item.audit.reproduction, item.audit.primary.story)
            self._lacks_network |= item.exit_code is ExitCode.UNVOUCHED and not item.audit.network_trusted

    def batch(self, found: BatchAudit) -> None:
        """Print the report on a batch."""
        from facechain.cli.output_formatting.batch_audit import (
            batch_json,
            batch_lines,
            brief_batch_lines,
            is_plain_success,
        )
        from facechain.cli.output_formatting.data_set_statements import names_text
        from facechain.media.files.image_finder import SHOWN_MAX

        self.release(is_exact=found.is_exact)
        self._exact = found.is_exact and self._exact is not False
        self._batches.append(batch_json(found))
        self._codes.add(found.exit_code)
        if not self._verbose and is_plain_success(found) and (found.is_exact or not self._needs_exact):
            self._report(brief_batch_lines(found, is_offline=self._commands.api is None))
        else:
            self._report(batch_lines(found))
        if found.folder is None or found.is_exact or not found.are_contents_proven:
            return
        if 0 < len(found.exact_without) <= SHOWN_MAX:
            self._advise(f"To make the folder exact, delete {names_text(found.exact_without)}")
        elif found.is_exact_if_unpacked:
            self._advise("To get an exact folder, unpack the archive into a new folder, and check that.")
        else:
            self._suggest_fetch(found.batch, found.source, found.folder)

    def end_data_set(self, found: DataSetAudit) -> None:
        """Print the report on a data set's loose images, and cancel the saved faults of files that are gone."""
        from facechain.cli.output_formatting.loose_audit import (
            brief_loose_lines,
            is_plain_success,
            loose_json,
            loose_lines,
        )

        self._codes.add(found.exit_code)
        self._exact = found.is_exact and self._exact is not False
        self._not_checked, self._is_plain = (), False
        if found.loose is not None and not found.loose.is_plain:
            self._loose.append(loose_json(found.loose))
            if not (self._verbose or self._needs_exact) and is_plain_success(found.loose):
                self._report(brief_loose_lines(found.loose, is_offline=self._commands.api is None))
                shares = found.loose.shares[:1]
            else:
                self._report(loose_lines(found.loose))
                shares = found.loose.shares
            for share in shares if found.loose.is_proven else ():
                self._suggest_fetch(share.batch, share.source, found.path)
        if self.file is not None:
            self.file.settle(f"{found.path}/")

    def _suggest_fetch(self, batch: RegisteredBatch, source: BatchSource | None, path: Path) -> None:
        if (command := self._commands.fetch_exact(batch, source, path)) is not None:
            self._advise("To get an exact folder, which is proven as a whole:", f"    {command}")

    def _advise(self, *lines: str) -> None:
        """Print a next step. It is not wrapped, so that it can be copied."""
        for line in lines:
            (say if self._as_json or self._has_shown_images else show)(line)

    def _report(self, lines: list[str]) -> None:
        """Print a report: as a message, if standard output has JSON or a line for each image."""
        lines = ["", *lines] if lines and self._has_report else lines
        self._has_report = True
        if self._as_json or self._has_shown_images:
            for line in lines:
                say(line)
        else:
            emit_report(None, as_json=False, lines=lines)

    def finish(self, codes: Iterable[int] = ()) -> int:
        """Print the summary, and return the most severe exit code of all results and of `codes`."""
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
        if self._counted:
            emit_report(None, as_json=False, lines=self._counted.lines())
        for line in self._counts.lines():
            say(line)
        if self._lacks_network:
            say("What to do: give the network that you trust with --trust-network")
        if self.file is not None:
            emit(content, as_json=self._as_json, lines=[f"{self._path}: {summary_line(content)}"])
        elif self._has_shown_images or self._counted:
            say(summary_line(content))
        return int(content["exit_code"])
