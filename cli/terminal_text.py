"""Escapes control characters in text for a terminal, and wraps long lines.

Names from files and certificates are untrusted, and could otherwise inject terminal escape sequences.
"""

import re
import sys
import textwrap
from typing import Final

from facechain.consensus.base.steps import step_lines

WIDTH: Final = 100
"""Human-readable output is wrapped at this column."""

_LAST_COLUMN: Final = re.compile(rf".{{0,{WIDTH // 3}}}  (?=\S)")
_COMMAND: Final = re.compile(
    r"`[^`]*`|'facechain [^']*'|(?:^|(?<=[: ] ))facechain (?!did |has |is |never )[a-z-]+.*"
)
"""Matches a command that a user may paste: in backticks, in quotes, or from a colon or a column to the line's end."""
_UNSAFE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches control characters, line breaks, bidirectional overrides, and surrogates from undecodable file names."""


def escaped(text: str) -> str:
    """Replace control characters and line breaks with backslash escapes, so that the text is safe to print."""
    return _UNSAFE.sub(lambda match: _escape_sequence(ord(match[0])), text)


def escaped_json(text: str) -> str:
    """Replace unsafe characters in JSON text with JSON's Unicode escapes. The decoded value stays the same."""
    return _UNSAFE.sub(lambda match: "\n" if match[0] == "\n" else f"\\u{ord(match[0]):04x}", text)


def wrapped(line: str) -> list[str]:
    """Escape a line and wrap it to `WIDTH`, without breaking commands, or long words such as paths.

    Continuation lines are indented (in a table row, to its last column), so that untrusted text never starts
    a line.
    """
    line = escaped(line)
    if len(line) <= WIDTH:
        return [line]
    column = _LAST_COLUMN.match(line)
    indent = " " * (column.end() if column else 2)
    line = _COMMAND.sub(lambda command: command[0].replace(" ", "\0"), line)
    parts = textwrap.wrap(
        line, WIDTH, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return [part.replace("\0", " ") for part in parts]


def for_stderr(line: str) -> str:
    """Escape a message for stderr. Wrap long lines on a terminal, but keep one line for logs and scripts."""
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    return "\n".join(wrapped(line)) if is_terminal else escaped(line)


def next_lines(advice: str | None) -> list[str]:
    """Return the lines that show the next steps after an error or an answer.

    Do not wrap them, so that a command in them can be copied.
    """
    label = "next: "
    return [f"{' ' * len(label) if row else label}{line}" for row, line in enumerate(step_lines(advice))]


def _escape_sequence(code: int) -> str:
    return f"\\x{code:02x}" if code <= 0xFF else f"\\u{code:04x}"
