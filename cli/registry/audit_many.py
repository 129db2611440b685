"""Runs `facechain audit` for one image, or for batches, data sets and many images with one overall exit code."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, aclosing, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

from facechain.cli.common.audit_one_image import network_and_trust_store, run_audit
from facechain.cli.common.output import say
from facechain.cli.common.progress import bars
from facechain.cli.common.saved_proof import write_proof
from facechain.cli.common.trusted_network import is_api_named, trusted_network
from facechain.cli.errors import ExitCode, UsageError
from facechain.cli.output_formatting.audit import audit_answer, audit_json
from facechain.consensus.base.steps import Step, joined
from facechain.media.files.image_finder import is_folder_or_archive
from facechain.node.client.auditing.data_set.audit_options import AuditListener
from facechain.node.client.auditing.data_set.subjects import (
    BatchSubject,
    DataSetSubject,
    ImageSubject,
    Subject,
    SubjectResolver,
    listed_subject,
    lone_hash,
)
from facechain.node.client.auditing.image.audit import with_cut_off
from facechain.node.client.base.errors import UnreachableError
from facechain.node.client.base.hash_parsing import parse_hash, parse_short_id

from .data_set_options import expected_batch
from .next_commands import NextCommands

if TYPE_CHECKING:
    from facechain.cli.output_formatting.audit_file import AuditFile
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.auditing.data_set.auditor import Auditor
    from facechain.node.client.auditing.data_set.batch_download import BatchPruned
    from facechain.node.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from facechain.node.client.auditing.image.audit import Audit
    from facechain.node.client.auditing.image.regenerator import RegenerationPolicy
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

    from .audit_output import AuditOutput

ResultT = TypeVar("ResultT")

_CHECKSUM_LINE: Final = re.compile(
    r"\\?(?:([0-9a-f]{64})[ \t][ *]?(.+)|SHA(?:2-)?256 ?\((.*)\) ?= ([0-9a-f]{64}))", re.IGNORECASE
)
_ONE_PROOF: Final = "--proof works with only one image or one registered batch"
_ADVISED_MAX: Final = 3
"""For how many arguments an error names a command."""
STANDARD_INPUT: Final = "-"
LIST_BYTES_MAX: Final = 2**27
"""The size limit of a list of images to audit that is read from standard input. It allows two million hashes."""


def is_many(subjects: Sequence[str]) -> bool:
    """Return whether the arguments can name several images. It remains for programs written against earlier releases."""
    is_list = len(subjects) > 1 or subjects[0] == STANDARD_INPUT
    return is_list or isinstance(listed_subject(subjects[0]), DataSetSubject)


@dataclass(slots=True, kw_only=True)
class AuditRun:
    """One run of `facechain audit`, with its options and the exit codes so far."""

    policy: RegenerationPolicy
    trust_network: str | None
    api: str
    data_dir: DataDir
    as_json: bool
    subset: bool = False
    exact: bool = False
    verbose: bool = False
    _resolver: SubjectResolver = field(init=False)
    _codes: set[int] = field(default_factory=set)
    _listed_as: dict[str, list[str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._resolver = SubjectResolver(
            data_dir=self.data_dir,
            trusted_network=partial(trusted_network, self.trust_network, self.data_dir),
            auditor=lambda client: self._auditor(client, AuditListener()),
            on_pruned=self._note_pruned,
        )

    def _note_pruned(self, error: BatchPruned) -> None:
        say(f"note: {error}")
        self._codes.add(ExitCode.UNVOUCHED)

    def audit(
        self, arguments: Sequence[str], *, out: Path | None, proof: Path | None, as_list: bool = False
    ) -> int:
        """Audit what the arguments name, print the results, and return the most severe exit code.

        A single image normally gets a full report. If `as_list`, `out` or `--exact` is given, its result is
        printed on one line, as for each image in a list.
        """
        is_one_argument = len(arguments) == 1 and arguments[0] != STANDARD_INPUT
        with nullcontext() if out is None else self._open(out) as file:
            if proof is not None and not is_one_argument:
                raise UsageError(_ONE_PROOF)
            subjects = self._read_subjects(arguments)
            has_report = is_one_argument and not (as_list or self.exact or out is not None)
            if has_report and isinstance(subjects[0], ImageSubject):
                code = self._report_image(arguments[0], proof)
                if code is not None:
                    return code
            output = self._output(file, out)
            output.is_list = len(subjects) > 1
            output.listed_as = self._listed_as
            if proof is not None:
                output.refuses_plain_folder = UsageError(_ONE_PROOF)
            if has_report and isinstance(subjects[0], BatchSubject) and not subjects[0].is_whole_id:
                found = self._audit_named(subjects[0], output, is_alone=True)
                if isinstance(found, ImageSubject):  # the digits were the start of a pixel hash
                    return self.audit([str(found.source)], out=None, proof=proof)
                self._write_proof(found, proof)
            else:
                self._audit_list(subjects, output, proof)
            return output.finish(self._codes)

    def _read_subjects(self, arguments: Sequence[str]) -> list[Subject]:
        """Return the subjects that the arguments name, without duplicates.

        The argument `-` stands for the lines of standard input.
        """
        subjects: list[Subject] = []
        for argument in filter(None, arguments):
            if argument == STANDARD_INPUT:
                subjects += (self._subject_in(line) for line in _read_list() if line.strip())
            else:
                subjects.append(self._resolver.subject(argument))
        if not subjects:
            raise UsageError(
                "there is nothing to audit: the list is empty", advice="give one hash or path on each line"
            )
        return list(dict.fromkeys(subjects))

    def _subject_in(self, line: str) -> Subject:
        if (checksum := _checksum_in(line)) is None:
            return listed_subject(line)
        digest, name = checksum
        self._listed_as.setdefault(digest, []).append(name)
        return ImageSubject(source=digest)

    def _report_image(self, argument: str, proof: Path | None) -> int | None:
        """Audit one image, print the report, and return the exit code.

        Return None if `argument` turns out to be the id of a batch instead of an image's hash.
        """
        from facechain.node.client.auditing.image.regenerator import regenerate_one

        found = run_audit(argument, trust_network=self.trust_network, api=self.api, data_dir=self.data_dir)

        async def complete(client: NodeApi) -> Audit | None:
            if await self._resolver.batch_instead_of(client, found) is not None:
                return None
            _, store = network_and_trust_store(self.trust_network, self.data_dir)
            return await regenerate_one(client, await with_cut_off(client, found, store), self.policy)

        if (audit := self._ask(complete)) is None:
            return None
        self._write_proof(audit, proof)
        answer = audit_answer(audit, detect=self._commands().detect(argument))
        answer.emit(audit_json(audit), as_json=self.as_json, verbose=self.verbose)
        return audit.result.exit_code

    def _audit_list(self, subjects: Sequence[Subject], output: AuditOutput, proof: Path | None) -> None:
        """Audit batches and data sets as wholes, and the other images one by one."""
        if (digest := lone_hash(subjects)) and (
            batch := self._ask(partial(self._resolver.batch, digest=digest))
        ):
            self._write_proof(self._audit_id(batch, output), proof)
            return
        is_only = len(subjects) == 1
        images: list[Path | str] = []
        for subject in subjects:
            found: BatchAudit | DataSetAudit | ImageSubject | None
            if isinstance(subject, DataSetSubject):
                self._audit_images(images, output)
                images, found = [], self._audit_data_set(subject.path, output, is_only=is_only)
            elif isinstance(subject, BatchSubject):
                found = self._audit_named(subject, output, is_alone=is_only and output.file is None)
            else:
                found = subject
            if isinstance(found, ImageSubject):
                images.append(found.source)
            elif found is not None:
                self._write_proof(found, proof)
        if images and proof is not None:
            raise UsageError(_ONE_PROOF)
        self._audit_images(images, output)

    def _open(self, out: Path) -> AbstractContextManager[AuditFile]:
        from facechain.cli.output_formatting.audit_file import open_audit_file

        return open_audit_file(out, regenerate=bool(self.policy.regenerate))

    def _output(self, file: AuditFile | None, out: Path | None) -> AuditOutput:
        from .audit_output import AuditOutput

        return AuditOutput(
            file,
            out,
            self._commands(),
            as_json=self.as_json,
            regenerate=bool(self.policy.regenerate),
            exact=self.exact,
            verbose=self.verbose,
        )

    def _write_proof(self, found: Audit | BatchAudit | DataSetAudit, proof: Path | None) -> None:
        if proof is not None:
            write_proof(found, proof, trust_network=self.trust_network, api=self.api, data_dir=self.data_dir)

    def with_advice(self, subjects: Sequence[str], audit: Callable[[], int]) -> int:
        """Run `audit`. If no node answers or knows the images, name the commands that check them with a proof file."""
        try:
            code = audit()
        except UnreachableError as error:
            if commands := self._verify_commands(subjects, is_node_gone=True):
                error.advice = Step("to check without a node, run ", commands)
            raise
        is_unknown = code in {ExitCode.NOT_FOUND, ExitCode.UNVOUCHED}
        if is_unknown and (commands := self._verify_commands(subjects, is_node_gone=False)):
            say(
                "note: a batch that you fetched from another network has such images. Its proof knows of no withdrawal "
                f"since, unless you fetch it again. To check them, run {commands}"
            )
        return code

    def _verify_commands(self, subjects: Sequence[str], *, is_node_gone: bool) -> Step:
        chosen = {
            "--regenerate": self.policy.regenerate is True,
            "--no-regenerate": self.policy.regenerate is False,
            "--subset": self.subset,
            "--exact": self.exact,
        }
        flags, commands = [flag for flag, is_set in chosen.items() if is_set], self._commands()
        found = (commands.verify(item, flags, is_node_gone=is_node_gone) for item in subjects[:_ADVISED_MAX])
        return joined(" and ", *found)

    def _commands(self) -> NextCommands:
        return NextCommands(api=self.api, trust_network=self.trust_network, data_dir=self.data_dir)

    def _auditor(self, client: NodeApi, listener: AuditListener) -> Auditor:
        from facechain.node.client.auditing.data_set.auditor import Auditor
        from facechain.node.client.auditing.trust.node_and_network import NodeAndNetwork

        trust = NodeAndNetwork(
            client=client,
            trusted=trusted_network(self.trust_network, self.data_dir),
            data_dir=self.data_dir,
            is_node_named=is_api_named(self.api),
            is_network_named=self.trust_network is not None,
        )
        expected = expected_batch(None, self.trust_network)
        return Auditor(
            trust=trust, policy=self.policy, subset=self.subset, listener=listener, expected=expected
        )

    def _run(
        self, work: Callable[[Auditor], Awaitable[ResultT]], output: AuditOutput, *, prints_every_image: bool
    ) -> ResultT:
        """Give `work` an auditor that reports to `output`."""
        output.prints_every_image = prints_every_image
        has_lines = output.has_lines or (prints_every_image and not output.is_brief)
        with bars(quiet=has_lines and output.is_on_terminal) as output.on_progress:
            try:
                return self._ask(lambda client: work(self._auditor(client, output)))
            finally:
                output.release()

    def _audit_named(
        self, subject: BatchSubject, output: AuditOutput, *, is_alone: bool
    ) -> BatchAudit | ImageSubject:
        found = self._run(
            partial(subject.audit, is_alone=is_alone), output, prints_every_image=subject.is_whole_id
        )
        if not isinstance(found, ImageSubject):
            output.batch(found)
        elif parse_short_id(subject.text) and parse_hash(str(found.source)):
            say(
                f"note: no batch id starts with {subject.text}, so this is about the one image with the pixel hash "
                f"{found.source}. Another image's hash can start alike; to be sure, audit the file"
            )
        return found

    def _audit_id(self, batch: RegisteredBatch, output: AuditOutput) -> BatchAudit:
        found = self._run(lambda auditor: auditor.audit_records(batch), output, prints_every_image=True)
        output.batch(found)
        return found

    def _audit_data_set(self, path: Path, output: AuditOutput, *, is_only: bool) -> DataSetAudit | None:
        """Audit a folder, archive or table. One that cannot be read gets a line, so that the other subjects go on."""
        from facechain.node.client.auditing.image.bulk_audit import Audited
        from facechain.node.client.batch.batch_rejection import BatchRejected

        try:
            found = self._run(lambda auditor: auditor.audit_data_set(path), output, prints_every_image=False)
        except BatchRejected as error:
            if is_only and not is_folder_or_archive(path):
                raise
            output.add_single(Audited(name=str(path), audit=None, error=error))
            return None
        output.end_data_set(found)
        return found

    def _audit_images(self, given: Sequence[Path | str], output: AuditOutput) -> None:
        """Audit image files and hashes, and then the batches whose ids were among the hashes."""
        from facechain.node.client.auditing.image.bulk_audit import audit_each
        from facechain.node.client.auditing.image.bulk_inputs import each_input
        from facechain.node.client.auditing.image.regenerator import regenerate_each
        from facechain.node.client.auditing.trust.cut_off import cut_off_warning

        remaining = [item for item in each_input(given) if not output.has_result(item.name)]
        if not remaining:
            return
        trusted, store = network_and_trust_store(self.trust_network, self.data_dir)
        batches = []

        async def run(client: NodeApi) -> None:
            done, audits = 0, audit_each(client, iter(remaining), trusted=trusted, keeper=store)
            async with aclosing(regenerate_each(client, audits, self.policy)) as results:
                async for item in results:
                    batch = await self._resolver.batch_instead_of(client, item.audit, list_length=len(given))
                    if batch is not None:
                        batches.append(batch)
                    else:
                        output.add_single(item)
                    done += 1
                    progress("audit", done, len(remaining))
            if (warning := await cut_off_warning(client, store)) is not None:
                output.note(warning)

        with bars(quiet=output.is_on_terminal) as progress:
            self._ask(run)
        for batch in batches:
            self._audit_id(batch, output)

    def _ask(self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        from facechain.node.client.base.api_tokens import ask_node

        return ask_node(self.api, self.data_dir, question)


def _checksum_in(line: str) -> tuple[str, str] | None:
    """Return the hash and the name in a line of `sha256sum`, of its option `--tag`, or of BSD's and OpenSSL's commands."""
    found = _CHECKSUM_LINE.fullmatch(line.strip())
    if found is None or os.path.lexists(line):
        return None
    return (found[1] or found[4]).lower(), found[2] or found[3]


def _read_list() -> list[str]:
    """Return the lines of standard input, accepting Windows encodings. Raises UsageError for binary or huge input."""
    from facechain.node.settings.text_files import decode_text

    data = sys.stdin.buffer.read(LIST_BYTES_MAX + 1)
    if len(data) > LIST_BYTES_MAX:
        raise UsageError(f"standard input has more than {LIST_BYTES_MAX} bytes", advice="split the list")
    try:
        text = decode_text(data)
    except UnicodeDecodeError:
        text = os.fsdecode(data).replace("\r\n", "\n")  # paths need not be UTF-8
    if "\0" in text:
        raise UsageError("standard input is not text", advice="give one hash or path on each line")
    return text.split("\n")
