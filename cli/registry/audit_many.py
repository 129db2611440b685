"""Implements `facechain audit` for batches and for many images, with one overall exit code."""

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

from ...node.client.base.errors import NotFoundError
from ..common.audit_one_image import network_and_trust_store
from ..common.hexadecimal import hash_unless_file
from ..common.output import say, say_left_out
from ..common.progress import bars
from ..common.saved_proof import write_proof
from ..errors import ExitCode, UsageError
from .audit_output import AuditOutput

if TYPE_CHECKING:
    from ...consensus.audit.batch_evidence import RegisteredBatch
    from ...media.files.image_finder import LeftOut
    from ...node.client.auditing.audit import Audit
    from ...node.client.auditing.batch_result import BatchAudit
    from ...node.client.auditing.bulk_inputs import AuditInput
    from ...node.client.auditing.regenerator import RegenerationPolicy
    from ...node.client.base.low_level_client import NodeApi
    from ...node.settings.data_dir import DataDir
    from ..output_formatting.audit_file import AuditFile

ResultT = TypeVar("ResultT")

_CHECKSUM_LINE: Final = re.compile(
    r"\\?(?:([0-9a-f]{64})[ \t].+|SHA(?:2-)?256 ?\(.*\) ?= ([0-9a-f]{64}))", re.IGNORECASE
)
STANDARD_INPUT: Final = "-"
LIST_BYTES_MAX: Final = 2**27
"""The size limit of a list of images to audit that is read from standard input. It allows two million hashes."""


def is_many(subjects: Sequence[str]) -> bool:
    """Return whether the arguments can name several images: more than one argument, `-`, a folder or an archive."""
    from ...media.files.image_finder import is_folder_or_archive

    return len(subjects) > 1 or subjects[0] == STANDARD_INPUT or is_folder_or_archive(Path(subjects[0]))


def audit_many(
    subjects: Sequence[str],
    *,
    out: Path | None,
    trust_network: str | None,
    api: str,
    data_dir: DataDir,
    as_json: bool,
) -> int:
    """Audit every image that `subjects` name, print or save the results, and return the most severe exit code.

    Raises:
        CommandError: a request failed, or the output file `out` already contains something other than audit
            results. Results already written are kept.
    """
    from ...node.client.auditing.regenerator import RegenerationPolicy

    run = AuditRun(
        policy=RegenerationPolicy(), trust_network=trust_network, api=api, data_dir=data_dir, as_json=as_json
    )
    return run.audit(subjects, out=out, proof=None)


@dataclass(slots=True, kw_only=True)
class AuditRun:
    """One run of `facechain audit`, with its options and the exit codes so far."""

    policy: RegenerationPolicy
    trust_network: str | None
    api: str
    data_dir: DataDir
    as_json: bool
    _batches: dict[str, RegisteredBatch | None] = field(default_factory=dict)
    _codes: set[int] = field(default_factory=set)

    def regenerate(self, audit: Audit) -> Audit:
        """Generate the image of a single audit again."""
        from ...node.client.auditing.regenerator import regenerate_one

        return self._ask(lambda client: regenerate_one(client, audit, self.policy))

    def find_batch(self, subject: str) -> RegisteredBatch | None:
        """Return the registered batch that an argument names by its id or its folder, if it names one."""
        if subject not in self._batches:
            self._batches[subject] = self._read_batch(hash_unless_file(subject) or Path(subject))
        return self._batches[subject]

    def _read_batch(self, named: Path | bytes) -> RegisteredBatch | None:
        if isinstance(named, Path) and not named.is_dir():
            return None
        from ...node.client.auditing.batch_audit import find_batch
        from ...node.client.auditing.batch_folder import is_batch_folder
        from ...node.client.auditing.registered_batch import BatchPruned
        from ...node.client.submitting.outbox import Outbox

        if isinstance(named, Path) and not is_batch_folder(named):
            return None
        (trusted, store), outbox = (
            network_and_trust_store(self.trust_network, self.data_dir),
            Outbox.of(self.data_dir),
        )
        try:
            return self._ask(lambda client: find_batch(client, named, outbox, trusted=trusted, keeper=store))
        except BatchPruned as error:
            say(f"note: {error}")
            self._codes.add(ExitCode.UNVOUCHED)
        except NotFoundError as error:
            if isinstance(named, Path):
                say(f"note: {error.message}. Its images are audited one by one.")
                self._codes.add(error.exit_code)
        return None

    def audit(self, subjects: Sequence[str], *, out: Path | None, proof: Path | None) -> int:
        """Audit batches as wholes and everything else image by image, and return the most severe exit code."""
        from ..output_formatting.audit_file import open_audit_file

        regenerate = bool(self.policy.regenerate)
        with nullcontext() if out is None else open_audit_file(out, regenerate=regenerate) as file:
            named = (item for item in subjects if item and (len(subjects) == 1 or Path(item).is_dir()))
            batches = {item: batch for item in named if (batch := self.find_batch(item)) is not None}
            if proof is not None and not len(subjects) == len(batches) == 1:
                raise UsageError("--proof works with only one image or one registered batch")
            given = [
                item for subject in subjects if subject not in batches for item in _parse_subject(subject)
            ]
            if not (given or batches):
                raise UsageError(
                    "there is nothing to audit: the list is empty",
                    advice="give one hash or path on each line",
                )
            output = AuditOutput(file, out, as_json=self.as_json)
            for subject, batch in batches.items():
                found = self._audit_batch(batch, None if hash_unless_file(subject) else Path(subject), output)
                if proof is not None:
                    write_proof(
                        found, proof, trust_network=self.trust_network, api=self.api, data_dir=self.data_dir
                    )
            if given:
                self._audit_images(given, output)
            return output.finish(self._codes)

    def _audit_batch(self, batch: RegisteredBatch, folder: Path | None, output: AuditOutput) -> BatchAudit:
        from ...node.client.auditing.batch_audit import BatchAuditor

        trusted, store = network_and_trust_store(self.trust_network, self.data_dir)
        has_lines = folder is None or self.as_json or output.file is not None
        with bars(quiet=has_lines and output.is_on_terminal) as progress:
            found = self._ask(
                lambda client: BatchAuditor(
                    client=client,
                    trusted=trusted,
                    keeper=store,
                    policy=self.policy,
                    on_image=output.add if has_lines else None,
                    on_progress=progress,
                ).audit(batch, folder)
            )
        output.add_batch(found)
        return found

    def _audit_images(self, given: Sequence[Path | str], output: AuditOutput) -> None:
        from ...node.client.auditing.bulk_audit import audit_each
        from ...node.client.auditing.regenerator import regenerate_each

        trusted, store = network_and_trust_store(self.trust_network, self.data_dir)
        remaining = partial(_remaining, given, output.file, regenerated=bool(self.policy.regenerate))
        total = sum(1 for _ in remaining(say_left_out))

        async def run(client: NodeApi) -> None:
            done, audits = 0, audit_each(client, remaining(), trusted=trusted, keeper=store)
            async with aclosing(regenerate_each(client, audits, self.policy)) as results:
                async for item in results:
                    output.add_single(item)
                    done += 1
                    progress("audit", done, total)

        with bars(quiet=output.is_on_terminal) as progress:
            self._ask(run)

    def _ask(self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        from ...node.client.base.api_tokens import ask_node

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
    from ...node.settings.text_files import decode_text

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


def _remaining(
    given: Sequence[Path | str],
    file: AuditFile | None,
    on_left_out: Callable[[LeftOut], None] | None = None,
    *,
    regenerated: bool,
) -> Iterator[AuditInput]:
    """Yield the images that still have to be audited, each name only once.

    `file` is the output file of `audit --out`. Images for which an earlier run wrote a result there are
    skipped: with `regenerated`, only if it generated them again.
    """
    from ...node.client.auditing.bulk_inputs import each_input

    seen: set[str] = set()
    for item in each_input(given, on_left_out=on_left_out):
        if item.name not in seen and (file is None or not file.has(item.name, regenerated=regenerated)):
            seen.add(item.name)
            yield item
