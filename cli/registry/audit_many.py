"""Implements `facechain audit` for many images, with one line of output for each and one overall exit code."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ..common.audit_one_image import network_and_trust_store
from ..common.hexadecimal import hash_unless_file
from ..common.output import emit, say, say_left_out, show
from ..errors import UsageError

if TYPE_CHECKING:
    from ...media.files.image_finder import LeftOut
    from ...node.client.auditing.bulk_audit import Audited
    from ...node.client.auditing.bulk_inputs import AuditInput
    from ...node.client.base.low_level_client import NodeApi
    from ...node.settings.data_dir import DataDir
    from ..output_formatting.audit_file import AuditFile
    from ..output_formatting.bulk_audit_lines import ResultRow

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
    from ...node.client.auditing.bulk_audit import audit_each
    from ...node.client.base.api_tokens import ask_node
    from ..common.progress import bars
    from ..output_formatting.audit_file import open_audit_file
    from ..output_formatting.bulk_audit_lines import json_line, row_of, summary, summary_line, text_line

    trusted, store = network_and_trust_store(trust_network, data_dir)
    given = [item for subject in subjects for item in _parse_subject(subject)]
    line: Callable[[Audited], str] = json_line if as_json else text_line
    with ExitStack() as stack:
        file = None if out is None else stack.enter_context(open_audit_file(out))
        rows: list[ResultRow] = [] if file is None else file.rows
        total = sum(1 for _ in _remaining(given, file, say_left_out))
        # Results that are printed to a terminal already show the progress.
        progress = None if file is None and sys.stdout.isatty() else stack.enter_context(bars())

        async def run(client: NodeApi) -> None:
            done = 0
            async for item in audit_each(client, _remaining(given, file), trusted=trusted, keeper=store):
                if file is None:
                    show(line(item))
                    rows.append(row_of(item))
                else:
                    file.add(item)
                done += 1
                if progress is not None:
                    progress("audit", done, total)

        ask_node(api, data_dir, run)
    content = summary(rows)
    if file is None:
        say(summary_line(content))
    else:
        emit(content, as_json=as_json, lines=[f"{out}: {summary_line(content)}"])
    return int(content["exit_code"])


def _parse_subject(subject: str) -> Iterator[Path | str]:
    """Yield the image that one command-line argument names, as a `Path` or as a hash in hex.

    If the argument is `-`, yield one image for each line of standard input.
    """
    lines = [subject]
    if subject == STANDARD_INPUT:
        lines = [line for line in _read_list() if line.strip()]
    for line in filter(None, lines):
        yield line if hash_unless_file(line) is not None else Path(line)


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
    given: Sequence[Path | str], file: AuditFile | None, on_left_out: Callable[[LeftOut], None] | None = None
) -> Iterator[AuditInput]:
    """Yield the images that still have to be audited, each name only once.

    `file` is the output file of `audit --out`. Images for which an earlier run wrote a result there are
    skipped.
    """
    from ...node.client.auditing.bulk_inputs import each_input

    seen: set[str] = set()
    for item in each_input(given, on_left_out=on_left_out):
        if item.name not in seen and (file is None or not file.has(item.name)):
            seen.add(item.name)
            yield item
