"""Implements `facechain audit` for batches, data sets and many images, with one overall exit code."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

from facechain.cli.common.audit_one_image import network_and_trust_store
from facechain.cli.common.output import say
from facechain.cli.common.progress import bars
from facechain.cli.common.saved_proof import write_proof
from facechain.cli.common.trusted_network import is_api_named, trusted_network
from facechain.cli.errors import ExitCode, UsageError
from facechain.media.dataset.link import is_web_address
from facechain.node.client.auditing.data_set.audit_options import AuditListener
from facechain.node.client.auditing.data_set.subjects import BatchIds, may_be_batch, names_batch
from facechain.node.client.base.errors import NotFoundError, UnreachableError
from facechain.node.client.base.hash_parsing import hash_unless_file, parse_short_id

from .data_set_options import expected_batch
from .next_commands import NextCommands

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.auditing.data_set.auditor import Auditor
    from facechain.node.client.auditing.data_set.results import BatchAudit, DataSetAudit
    from facechain.node.client.auditing.image.audit import Audit
    from facechain.node.client.auditing.image.regenerator import RegenerationPolicy
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

    from .audit_output import AuditOutput

ResultT = TypeVar("ResultT")

_CHECKSUM_LINE: Final = re.compile(
    r"\\?(?:([0-9a-f]{64})[ \t].+|SHA(?:2-)?256 ?\(.*\) ?= ([0-9a-f]{64}))", re.IGNORECASE
)
_ONE_PROOF: Final = "--proof works with only one image or one registered batch"
_ADVISED_MAX: Final = 3
"""For how many arguments an error names a command."""
CUT_HASH_DIGITS: Final = 32
"""So many digits are more likely a wrong hash than a typed id, which is a usage error also when no node answers."""
STANDARD_INPUT: Final = "-"
LIST_BYTES_MAX: Final = 2**27
"""The size limit of a list of images to audit that is read from standard input. It allows two million hashes."""


def is_many(subjects: Sequence[str]) -> bool:
    """Return whether the arguments can name several images: more than one argument, `-`, or a data set."""
    from facechain.media.dataset.forms import holds_many

    return len(subjects) > 1 or subjects[0] == STANDARD_INPUT or holds_many(Path(subjects[0]))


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
    _batches: BatchIds = field(default_factory=BatchIds)
    _codes: set[int] = field(default_factory=set)

    def complete(self, audit: Audit) -> Audit:
        """Generate the image of a single audit again, and note whether the node is cut off."""
        from facechain.node.client.auditing.image.audit import with_cut_off
        from facechain.node.client.auditing.image.regenerator import regenerate_one

        async def run(client: NodeApi) -> Audit:
            return await regenerate_one(client, await with_cut_off(client, audit), self.policy)

        return self._ask(run)

    def names_batch(self, subject: str) -> bool:
        """Return whether an argument can only mean a batch: a link, the start of an id, or a fetched batch's id."""
        return names_batch(
            subject, self.data_dir, partial(trusted_network, self.trust_network, self.data_dir)
        )

    def find_batch(self, subject: str) -> RegisteredBatch | None:
        """Return the registered batch whose id an argument is, if it is one."""
        digest = hash_unless_file(subject)
        return None if digest is None else self._ask(lambda client: self._find_batch(client, digest))

    async def _find_batch(self, client: NodeApi, digest: bytes) -> RegisteredBatch | None:
        from facechain.node.client.auditing.data_set.batch_download import BatchPruned

        try:
            return await self._batches.find(self._auditor(client, AuditListener()), digest)
        except BatchPruned as error:
            say(f"note: {error}")
            self._codes.add(ExitCode.UNVOUCHED)
            return None

    def audit(self, subjects: Sequence[str], *, out: Path | None, proof: Path | None) -> int:
        """Audit batches and data sets as wholes and other images one by one, and return the most severe exit code."""
        from facechain.cli.output_formatting.audit_file import open_audit_file
        from facechain.media.dataset.forms import holds_many

        from .audit_output import AuditOutput

        regenerate = bool(self.policy.regenerate)
        with nullcontext() if out is None else open_audit_file(out, regenerate=regenerate) as file:
            if proof is not None and (len(subjects) > 1 or subjects[0] == STANDARD_INPUT):
                raise UsageError(_ONE_PROOF)
            batches = set(filter(self.names_batch, subjects))
            parsed = ([subject] if subject in batches else _parse_subject(subject) for subject in subjects)
            given = list(dict.fromkeys(item for items in parsed for item in items))
            if not given:
                raise UsageError(
                    "there is nothing to audit: the list is empty",
                    advice="give one hash or path on each line",
                )
            output = AuditOutput(
                file,
                out,
                self._commands(),
                as_json=self.as_json,
                regenerate=regenerate,
                exact=self.exact,
                verbose=self.verbose,
            )
            output.counts_verified_files = len(given) == 1 and not self.verbose
            if proof is not None:
                output.refuses_plain_folder = UsageError(_ONE_PROOF)
            singles: list[Path | str] = []
            for item in given:
                found: BatchAudit | DataSetAudit | None = None
                if isinstance(item, Path) and holds_many(item):
                    self._audit_images(singles, output)
                    singles, found = [], self._audit_data_set(item, output, is_only=len(given) == 1)
                elif isinstance(item, Path):
                    singles.append(item)
                else:
                    found = self._audit_hash(item, output, is_batch=item in batches, is_only=len(given) == 1)
                    singles += _parse_subject(item) if found is None else ()
                if found is not None and proof is not None:
                    write_proof(
                        found, proof, trust_network=self.trust_network, api=self.api, data_dir=self.data_dir
                    )
            if singles and proof is not None:
                raise UsageError(_ONE_PROOF)
            self._audit_images(singles, output)
            return output.finish(self._codes)

    def with_advice(self, subjects: Sequence[str], audit: Callable[[], int]) -> int:
        """Run `audit`. If no node answers or knows the images, name the commands that check them with a proof file."""
        try:
            code = audit()
        except UnreachableError as error:
            if commands := self._verify_commands(subjects, is_node_gone=True):
                error.advice = f"check without a node: {commands}"
            raise
        is_unknown = code in {ExitCode.NOT_FOUND, ExitCode.UNVOUCHED}
        if is_unknown and (commands := self._verify_commands(subjects, is_node_gone=False)):
            say(
                "note: a batch that you fetched from another network has such images. Its proof knows of no withdrawal "
                f"since, unless you fetch it again. To check them: {commands}"
            )
        return code

    def _verify_commands(self, subjects: Sequence[str], *, is_node_gone: bool) -> str:
        chosen = {
            "--regenerate": self.policy.regenerate is True,
            "--no-regenerate": self.policy.regenerate is False,
            "--subset": self.subset,
            "--exact": self.exact,
        }
        flags, commands = [flag for flag, is_set in chosen.items() if is_set], self._commands()
        found = (commands.verify(item, flags, is_node_gone=is_node_gone) for item in subjects[:_ADVISED_MAX])
        return "; ".join(filter(None, found))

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
        has_lines = output.has_lines or (prints_every_image and not output.counts_verified_files)
        with bars(quiet=has_lines and output.is_on_terminal) as output.on_progress:
            try:
                return self._ask(lambda client: work(self._auditor(client, output)))
            finally:
                output.release()

    def _audit_hash(
        self, subject: str, output: AuditOutput, *, is_batch: bool, is_only: bool
    ) -> BatchAudit | None:
        """Audit the batch that an argument names. Return None if it is to be audited as the hash of an image."""
        if is_batch:
            return self._audit_named(subject, output, is_alone=is_only and output.file is None)
        batch = self.find_batch(subject) if is_only else None
        return None if batch is None else self._audit_id(batch, output)

    def _audit_named(self, subject: str, output: AuditOutput, *, is_alone: bool) -> BatchAudit | None:
        """Audit a batch by its link or id. Return None for an id that the node cannot show, as for any unknown hash."""
        from facechain.node.client.auditing.data_set.batch_download import BatchPruned
        from facechain.node.client.base.links import read_link

        given = read_link(subject) if is_web_address(subject) else subject
        is_cut_hash = len(parse_short_id(subject) or "") >= CUT_HASH_DIGITS
        is_whole_id = hash_unless_file(subject) is not None
        try:
            found = self._run(
                lambda auditor: auditor.audit_named(given), output, prints_every_image=is_whole_id
            )
        except BatchPruned as error:
            if hash_unless_file(subject):
                return None
            error.exit_code = ExitCode.UNVOUCHED
            raise
        except (NotFoundError, UnreachableError) as error:
            if is_web_address(subject) or (isinstance(error, UnreachableError) and not is_cut_hash):
                raise
            if is_alone and parse_short_id(subject):  # a cut hash must not look like an unregistered image
                what = f"{subject!r} is neither an existing file nor a hash of 64 hex digits"
                raise UsageError(f"{what}; {error.message}", advice=error.advice) from error
            return None
        output.batch(found)
        return found

    def _audit_id(self, batch: RegisteredBatch, output: AuditOutput) -> BatchAudit:
        found = self._run(lambda auditor: auditor.audit_records(batch), output, prints_every_image=True)
        output.batch(found)
        return found

    def _audit_data_set(self, path: Path, output: AuditOutput, *, is_only: bool) -> DataSetAudit | None:
        """Audit a folder, archive or table. One that cannot be read gets a line, so that the other subjects go on."""
        from facechain.media.files.image_finder import is_folder_or_archive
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
                    batch = None
                    if item.audit is not None and may_be_batch(item.audit, list_length=len(given)):
                        batch = await self._find_batch(client, item.audit.digest)
                    if batch is not None:
                        batches.append(batch)
                    else:
                        output.add_single(item)
                    done += 1
                    progress("audit", done, len(remaining))
            if (warning := await cut_off_warning(client)) is not None:
                output.note(warning)

        with bars(quiet=output.is_on_terminal) as progress:
            self._ask(run)
        for batch in batches:
            self._audit_id(batch, output)

    def _ask(self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        from facechain.node.client.base.api_tokens import ask_node

        return ask_node(self.api, self.data_dir, question)


def _parse_subject(subject: str) -> Iterator[Path | str]:
    """Yield the image that one command-line argument names, as a `Path` or as a hash in hex.

    If the argument is `-`, yield one image for each line of standard input.
    """
    lines = [subject]
    if subject == STANDARD_INPUT:
        lines = [_checksum_in(line) or line for line in _read_list() if line.strip()]
    for line in filter(None, lines):
        yield line if hash_unless_file(line) is not None else Path(line)


def _checksum_in(line: str) -> str | None:
    """Return the hash in a line of `sha256sum`, of its option `--tag`, or of BSD's and OpenSSL's commands."""
    found = _CHECKSUM_LINE.fullmatch(line.strip())
    return None if found is None or os.path.lexists(line) else found[1] or found[2]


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
