"""Reads the arguments of `facechain audit`, and audits a list of them. Each result is printed as soon as it is known."""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import say_note
from facechain.cli.common.progress import bars
from facechain.cli.errors import ExitCode, UsageError
from facechain.client.auditing.data_set.subjects import (
    BatchSubject,
    DataSetSubject,
    FoundBatch,
    ImageSubject,
    SetSubject,
    Subject,
    is_block_hash,
    listed_subject,
)

from .audit_run import ONE_PROOF_ONLY, AuditRun

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

    from .audit_output import AuditOutput

_CHECKSUM_LINE: Final = re.compile(
    r"\\?(?:([0-9a-f]{64})[ \t][ *]?(.+)|SHA(?:2-)?256 ?\((.*)\) ?= ([0-9a-f]{64}))", re.IGNORECASE
)
STANDARD_INPUT: Final = "-"
LIST_BYTES_MAX: Final = 2**27
"""The size limit of a list of images to audit that is read from standard input. It allows two million hashes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SubjectList:
    """What the user has named, in order and without duplicates."""

    subjects: tuple[Subject, ...]
    listed_as: Mapping[str, Sequence[str]]
    """The file names that a list of checksums has for each hash."""


def read_subjects(run: AuditRun, arguments: Sequence[str]) -> SubjectList:
    """Return what the arguments name, without asking a node. The argument `-` stands for the lines of standard input."""
    subjects: list[Subject] = []
    listed_as: dict[str, list[str]] = {}
    for argument in filter(None, arguments):
        if argument != STANDARD_INPUT:
            subjects.append(run.resolver.subject(argument))
            continue
        for line in filter(str.strip, _read_list()):
            if (checksum := _checksum_in(line)) is None:
                subjects.append(listed_subject(line))
            else:
                digest, name = checksum
                listed_as.setdefault(digest, []).append(name)
                subjects.append(ImageSubject(source=digest))
    if not subjects:
        raise UsageError(
            "there is nothing to audit: the list is empty", advice="put one hash or path on each line"
        )
    return SubjectList(subjects=tuple(dict.fromkeys(subjects)), listed_as=listed_as)


def audit_list(run: AuditRun, listed: SubjectList) -> int:
    """Audit each set as a whole and the other images one by one, and return the most severe exit code."""
    if run.proof is not None:
        raise UsageError(ONE_PROOF_ONLY)
    output = run.output(is_list=len(listed.subjects) > 1, listed_as=listed.listed_as)
    images: list[Path | str] = []  # they are collected, because the node is asked about many at once
    for named in listed.subjects:
        subject = _identify(run, named)
        if isinstance(subject, ImageSubject):
            images.append(subject.source)
            continue
        if isinstance(subject, DataSetSubject):
            _audit_images(run, images, output)
            images = []
        run.audit_set(subject, output)
    _audit_images(run, images, output)
    return output.finish([ExitCode.UNVOUCHED] if run.resolver.has_met_pruned_batch else [])


def _identify(run: AuditRun, subject: Subject) -> ImageSubject | SetSubject:
    """Ask the node about a link or an id. A hash is first audited as an image, together with its neighbours."""
    if isinstance(subject, BatchSubject):
        return run.ask(partial(run.resolver.identify, subject=subject, is_alone=False))
    return subject


def _audit_images(run: AuditRun, given: Sequence[Path | str], output: AuditOutput) -> None:
    """Audit image files and hashes that have no result yet, and then the batches whose ids were among the hashes."""
    from facechain.client.auditing.image.bulk_inputs import each_input
    from facechain.client.auditing.image.whole_audit import audit_many
    from facechain.client.auditing.trust.cut_off import cut_off_warning

    remaining = [item for item in each_input(given) if not output.has_result(item.name)]
    if not remaining:
        return
    trusted, trust_store = run.trust()
    batches = []

    async def check(client: NodeApi) -> None:
        done = 0
        audits = audit_many(
            client, iter(remaining), trusted=trusted, trust_store=trust_store, policy=run.policy
        )
        async with aclosing(audits) as results:
            async for item in results:
                batch = await run.resolver.batch_instead_of(client, item.audit, list_length=len(given))
                if batch is None:
                    output.add_single(item)
                    if item.audit and await is_block_hash(client, item.audit, list_length=len(given)):
                        say_note("; ".join(run.commands.about_block(item.audit.digest)))
                else:
                    batches.append(FoundBatch(batch=batch))
                done += 1
                progress("audit", done, len(remaining))
        if (warning := await cut_off_warning(client, trust_store)) is not None:
            say_note(warning)

    with bars(quiet=output.is_on_terminal) as progress:
        run.ask(check)
    for batch in batches:
        run.audit_set(batch, output)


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
        raise UsageError(f"standard input is larger than {LIST_BYTES_MAX} bytes", advice="split the list")
    try:
        text = decode_text(data)
    except UnicodeDecodeError:
        text = os.fsdecode(data).replace("\r\n", "\n")  # paths need not be UTF-8
    if "\0" in text:
        raise UsageError("standard input is not text", advice="put one hash or path on each line")
    return text.split("\n")
