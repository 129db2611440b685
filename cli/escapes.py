"""Makes text safe for a terminal. Names of files and certificates may hold anything."""

import re
from typing import Final

_UNSAFE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters, line breaks, overrides of the writing direction, and bytes of file names that are not text."""


def escaped(text: str) -> str:
    """Return text that can neither steer a terminal nor start another line."""
    return _UNSAFE.sub(lambda found: _written_out(ord(found[0])), text)


def escaped_json(text: str) -> str:
    """Return JSON of the same value, with those characters in JSON's own escapes."""
    return _UNSAFE.sub(lambda found: "\n" if found[0] == "\n" else f"\\u{ord(found[0]):04x}", text)


def _written_out(code: int) -> str:
    return f"\\x{code:02x}" if code <= 0xFF else f"\\u{code:04x}"
