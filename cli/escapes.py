"""Makes text safe for a terminal, and wraps it. Names of files and certificates may contain anything."""

import re
import sys
import textwrap
from typing import Final

WIDTH: Final = 100
"""Text for people is wrapped at this column."""

_LAST_COLUMN: Final = re.compile(rf".{{0,{WIDTH // 3}}}  (?=\S)")
_UNSAFE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters, line breaks, overrides of the writing direction, and bytes of file names that are not text."""


def escaped(text: str) -> str:
    """Return text that can neither steer a terminal nor start another line."""
    return _UNSAFE.sub(lambda found: _written_out(ord(found[0])), text)


def escaped_json(text: str) -> str:
    """Return JSON of the same value, with those characters in JSON's own escapes."""
    return _UNSAFE.sub(lambda found: "\n" if found[0] == "\n" else f"\\u{ord(found[0]):04x}", text)


def wrapped(line: str) -> list[str]:
    """Return a line in parts that fit `WIDTH`; a longer word, such as a path, stays whole.

    Later parts are indented, in a table to its last column, so that a user's text never begins a line.
    """
    line = escaped(line)
    if len(line) <= WIDTH:
        return [line]
    column = _LAST_COLUMN.match(line)
    indent = " " * (column.end() if column else 2)
    return textwrap.wrap(
        line, WIDTH, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def for_stderr(line: str) -> str:
    """Return a message wrapped if stderr is a terminal, and as one line for logs and scripts."""
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    return "\n".join(wrapped(line)) if is_terminal else escaped(line)


def _written_out(code: int) -> str:
    return f"\\x{code:02x}" if code <= 0xFF else f"\\u{code:04x}"
