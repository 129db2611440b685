"""Follows the audit of one batch or data set, for `audit` and `verify`, and puts its verdict together.

The lines on single images are printed while the audit runs. The answers are only collected, because a later folder of
the same data set can still change the verdict.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from tempfile import SpooledTemporaryFile
from typing import IO, TYPE_CHECKING, Final

from facechain.cli.common.output import say, say_left_out, show, show_fitted
from facechain.cli.common.progress import bars
from facechain.cli.output_formatting.answer import Answer, result_with
from facechain.cli.output_formatting.bulk_audit_lines import FOLDER_EXACT
from facechain.cli.output_formatting.image_findings import ImageFindings
from facechain.client.auditing.data_set.results import BatchAudit, DataSetAudit, LooseAudit
from facechain.client.auditing.image.evidence_json import printable_name
from facechain.consensus.base.steps import Plan, Step
from facechain.media.files.image_finder import SHOWN_MAX, join_names

from .audit_notes import NotePrinter
from .audit_output import AuditOutput, SetVerdict

if TYPE_CHECKING:
    from facechain.cli.errors import UsageError
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.reader import Contents

_HELD_IN_MEMORY_BYTES: Final = 2**24
_ASK_AUTHORS_NODE: Final = Step("use --api to ask the author's node")


@dataclass(frozen=True, slots=True, kw_only=True)
class SetOptions:
    """What a command wants to see of one set."""

    lists_every_image: bool = False
    """Whether a list or --verbose has a line of text for each image of a batch."""
    lists_loose_files: bool = True
    """Whether it has one for each image file that is in no batch folder."""
    plain_folder_error: UsageError | None = None
    """What to raise for a folder of nothing but image files, if the command's options do not suit one."""


@contextmanager
def follow_set(output: AuditOutput, options: SetOptions) -> Iterator[SetListener]:
    """Yield the listener for the audit of one set, and show the progress unless its lines do that."""
    has_lines = output.has_lines or (options.lists_every_image and not output.is_brief)
    with bars(quiet=has_lines and output.is_on_terminal) as progress:
        listener = SetListener(output, options, progress)
        try:
            yield listener
        finally:
            listener.release()


class SetListener(NotePrinter):
    """Passes the results for a set's images on to the output, and words the answer about each of its batches."""

    sums_up_plain_folders = False

    def __init__(
        self, output: AuditOutput, options: SetOptions, on_progress: Callable[[str, int, int], object]
    ) -> None:
        super().__init__(on_progress=on_progress)
        self._output = output
        self._options = options
        self._commands = output.commands
        self._answers: list[tuple[BatchAudit, Answer]] = []
        # The rest describes the folder that is being audited.
        self._findings = ImageFindings()
        self._is_plain = False
        self._not_checked: Sequence[str] = ()
        self._held: IO[str] | None = None
        """The lines of JSON that wait until it is known whether their folder is exact."""

    @property
    def needs_every_image(self) -> bool:
        return self._is_plain or self._output.has_lines or self._options.lists_every_image

    def proof(self, batch: RegisteredBatch, name: str) -> None:
        self._commands.note_proof(batch, name)

    def other_batch(self, text: str) -> None:
        (say if self._output.options.as_json else show_fitted)(f"Caution: {printable_name(text)}.")

    def start(self, contents: Contents, *, is_plain: bool) -> None:
        from facechain.client.auditing.data_set.exact_folder import why_other_entries

        if is_plain and self._options.plain_folder_error is not None:
            raise self._options.plain_folder_error
        self._is_plain, self._findings = is_plain, ImageFindings(contents.subject_prefix)
        self._not_checked = () if is_plain else contents.unchecked_files(())
        if is_plain:
            say_left_out(contents.left_out())
            remarks = contents.remarks() if self._output.lists_plain_folders else {}
            for (_, cause), names in self._findings.problems({}, remarks).items():
                self.note(f"{join_names(names)}: {cause}")
        elif (
            self._output.options.as_json and self._output.file is None and why_other_entries(contents) is None
        ):
            self._held = SpooledTemporaryFile(_HELD_IN_MEMORY_BYTES, "w+", encoding="utf-8")  # noqa: SIM115 - see `release`

    def has_result(self, name: str, read: Callable[[], bytes]) -> bool:
        return self._output.has_result(name, read)

    def image(self, item: Audited, *, is_loose_file: bool = False) -> None:
        self._commands.note_image(item)
        self._findings.add(item)
        output, options = self._output, self._options
        is_listed = (
            self._is_plain or options.lists_every_image or (is_loose_file and options.lists_loose_files)
        )
        if self._is_plain and output.lists_plain_folders:
            output.add_single(item)
        elif output.has_lines or (is_listed and not output.is_brief):
            output.add(item, self._not_checked, held=self._held)

    def release(self, *, is_exact: bool = False) -> None:
        """Print the lines that were held back."""
        if self._held is not None:
            with self._held as lines:
                self._held = None
                lines.seek(0)
                for line in lines:
                    show(json.dumps(json.loads(line) | {FOLDER_EXACT: is_exact}))

    def batch(self, found: BatchAudit) -> None:
        self.release(is_exact=found.is_exact)
        self._answers.append((found, self._batch_answer(found)))

    def verdict(self, found: BatchAudit | DataSetAudit) -> SetVerdict:
        """Return the verdict on the set, whose audit has ended with the result `found`."""
        from facechain.cli.output_formatting.loose_audit import beside_batches_lines

        if isinstance(found, BatchAudit):
            return SetVerdict(found=found, answers=[self._batch_answer(found)])
        answers, remarks = list(_unknown_batch_answers(found)), []
        for batch, answer in self._answers:
            is_whole_set = batch.folder == found.path and found.loose is None
            folder = [] if is_whole_set else [("folder", printable_name(str(batch.folder)))]
            answers.append(replace(answer, rows=[*folder, *answer.rows]))
        loose = found.loose
        if loose is not None and not (loose.is_plain and self._output.lists_plain_folders):
            if loose.images or loose.exit_code:
                answers.append(self._loose_answer(loose))
            else:
                remarks = beside_batches_lines(loose)
        return SetVerdict(found=found, answers=answers, remarks=remarks)

    def _batch_answer(self, found: BatchAudit) -> Answer:
        from facechain.cli.output_formatting.batch_audit import batch_answer

        answer = batch_answer(found, self._findings, is_offline=self._commands.api is None)
        return replace(answer, step=answer.step or self._way_to_exact(found))

    def _way_to_exact(self, found: BatchAudit) -> Step | None:
        if found.folder is None or found.is_exact or not found.are_contents_proven:
            return None
        if 0 < len(found.exact_without) <= SHOWN_MAX:
            return Step(f"to make the folder exact, delete {join_names(found.exact_without)}")
        if found.is_exact_if_unpacked:
            return Step("to get an exact folder, unpack the archive into a new folder, and check that folder")
        return self._commands.fetch_exact(found.batch, found.source, found.folder)

    def _loose_answer(self, found: LooseAudit) -> Answer:
        from facechain.cli.output_formatting.loose_audit import loose_answer

        answer = loose_answer(found, self._findings, is_offline=self._commands.api is None)
        shares = found.shares if found.is_proven else ()
        steps = [self._commands.fetch_exact(share.batch, share.source, found.path) for share in shares]
        shown = steps if self._output.options.verbose else steps[:1]
        return replace(answer, step=answer.step or Plan(*shown))


def _unknown_batch_answers(found: DataSetAudit) -> Iterator[Answer]:
    """Yield an answer for each batch folder whose batch the node cannot show, even if its images have passed."""
    for folder, exit_code in found.unknown.items():
        yield Answer(
            result=result_with(exit_code),
            headline=f"the node cannot provide the batch that {printable_name(str(folder))} claims to be",
            step=_ASK_AUTHORS_NODE,
        )
