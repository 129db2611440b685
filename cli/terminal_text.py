"""Escapes control characters in text for a terminal, and wraps long lines.

Names from files and certificates are untrusted, and could otherwise inject terminal escape sequences.
"""

import os
import re
import sys
import textwrap
from typing import Final, TextIO

from facechain.consensus.base.steps import step_lines

WIDTH: Final = 100
"""Human-readable output is wrapped at this column, or earlier in a narrower terminal."""
_WIDTH_MIN: Final = 40

_COMMAND: Final = re.compile(
    r"`[^`]*`|'facechain [^']*'|(?:^|(?<=[: ] ))facechain [a-z-]+.*|(?<=^  )export .*|(?<=^    )--data-dir .*"
)
"""Matches a command that a user may paste: in backticks, in quotes, or from a colon or a column to the line's end.

An indented `export` line and the second line of a command count too.
"""
_UNSAFE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches control characters, line breaks, bidirectional overrides, and surrogates from undecodable file names."""


def escaped(text: str) -> str:
    """Replace control characters and line breaks with backslash escapes, so that the text is safe to print."""
    return _UNSAFE.sub(lambda match: _escape_sequence(ord(match[0])), text)


def escaped_json(text: str) -> str:
    """Replace unsafe characters in JSON text with JSON's Unicode escapes. The decoded value stays the same."""
    return _UNSAFE.sub(lambda match: "\n" if match[0] == "\n" else f"\\u{ord(match[0]):04x}", text)


def wrapped(line: str, width: int | None = None) -> list[str]:
    """Escape a line and wrap it, without breaking commands, or long words such as paths.

    The default `width` suits stdout. Continuation lines are indented (in a table row, to its last column), so that
    untrusted text never starts a line.
    """
    line, width = escaped(line), width or terminal_width(sys.stdout) or WIDTH
    if len(line) <= width:
        return [line]
    column = re.match(rf".{{0,{width // 3}}}  (?=\S)", line)
    start = column.end() if column else len(line) - len(line.lstrip())
    line = _COMMAND.sub(lambda command: command[0].replace(" ", "\0"), line)
    parts = textwrap.wrap(
        line[start:],
        width,
        initial_indent=line[:start],  # so that a label stays beside a value that is too long for any line
        subsequent_indent=" " * (start or 2),
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [part.replace("\0", " ") for part in parts]


def terminal_width(stream: TextIO | None, *, is_limited: bool = True) -> int | None:
    """Return the column at which to wrap text for `stream`, or None if that is no terminal.

    If `is_limited`, it is at most `WIDTH`, because longer lines of prose are hard to read.
    """
    if stream is None or not stream.isatty():
        return None
    try:
        columns = os.get_terminal_size(stream.fileno()).columns or WIDTH
    except OSError, ValueError:
        return WIDTH
    return max(min(columns, WIDTH) if is_limited else columns, _WIDTH_MIN)


def fitted(line: str, stream: TextIO | None, *, is_limited: bool = True) -> str:
    """Escape a line for `stream`. Wrap it on a terminal, but keep one line for logs and scripts."""
    width = terminal_width(stream, is_limited=is_limited)
    return escaped(line) if width is None else "\n".join(wrapped(line, width))


def for_stderr(line: str) -> str:
    """Return a message `fitted` to stderr."""
    return fitted(line, sys.stderr)


def next_lines(advice: str | None) -> list[str]:
    """Return the lines that show the next steps after an error or an answer. Print them `fitted`."""
    label = "next: "
    return [f"{' ' * len(label) if row else label}{line}" for row, line in enumerate(step_lines(advice))]


def _escape_sequence(code: int) -> str:
    return f"\\x{code:02x}" if code <= 0xFF else f"\\u{code:04x}"
