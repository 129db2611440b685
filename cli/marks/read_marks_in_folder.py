"""Implements `facechain read` for a folder or zip archive, with a result for each image and one exit code."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from facechain.cli.common.output import say, say_left_out, show, show_fitted
from facechain.cli.errors import ExitCode
from facechain.system.errors import ExplainedError

RESULTS: Final = {
    ExitCode.OK: "marked",
    ExitCode.NOT_FOUND: "no-mark",
    ExitCode.FAILED: "invalid",
}
UNREADABLE: Final = "unreadable"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadResult:
    """The result of `facechain read` for one image: its exit code, and the marks that were found, as JSON and as text."""

    exit_code: ExitCode
    content: dict[str, Any]
    lines: list[str]


def read_many(path: Path, answer: Callable[[bytes], ReadResult], *, as_json: bool) -> int:
    """Run `facechain read` on each image in a folder or archive, and return the most severe exit code.

    `answer` computes the result for one image file's bytes. This function prints the results.
    """
    from facechain.cli.output_formatting.answer import first_word
    from facechain.cli.output_formatting.bulk_audit_lines import ResultRow, counts_text, summary
    from facechain.media.files.image_finder import each_image

    rows = []
    for image in each_image([path], on_left_out=say_left_out):
        try:
            result = answer(image.read())
        except ExplainedError as error:
            reason = error.diagnostics()
            result = ReadResult(
                exit_code=ExitCode(error.exit_code), content={"error": reason}, lines=[reason]
            )
        row = ResultRow(
            subject=image.name, result=RESULTS.get(result.exit_code, UNREADABLE), exit_code=result.exit_code
        )
        rows.append(row)
        if as_json:
            show(
                json.dumps(
                    {"subject": row.subject, "result": row.result, "exit_code": row.exit_code}
                    | (result.content if result.lines else {})
                )
            )
            continue
        show_fitted(f"{first_word(row.result)}  {row.subject}")
        for line in result.lines:
            show_fitted(f"  {line}")
    total = summary(rows)
    say(f"{len(rows)} read: {counts_text(total['results'])}")
    return int(total["exit_code"])
