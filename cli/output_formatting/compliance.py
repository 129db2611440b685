"""Formats the report of `facechain compliance` as text."""

import textwrap
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from facechain.client.compliance.report import Compliance

COLUMNS: Final = 100
INDENT: Final = " " * 7


def compliance_lines(report: Compliance) -> list[str]:
    """Return a report on compliance with the EU's Code of Practice on AI-generated content, as text lines.

    The overall verdict comes first. Each measure (requirement) of the Code follows, with whether it is met,
    the evidence, and a command that demonstrates it.
    """
    names = [f"{row.name}{' (optional)' * row.is_optional}" for row in report.measures]
    width = max(map(len, names))
    lines = [*_wrapped(report.verdict, ""), ""]
    for row, name in zip(report.measures, names, strict=True):
        lines.append(
            f"{row.number:{len(INDENT)}}{name:{width}}  {row.state}{', trial only' * bool(row.trial)}"
        )
        lines += [
            line for text in (row.by, row.trial, _command(row.command)) for line in _wrapped(text, INDENT)
        ]
    return lines


def _command(command: str) -> str:
    return f"In a checkout of facechain's source: {command}" if command.startswith("make ") else command


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(
        text, COLUMNS, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False
    )
