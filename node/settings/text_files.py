"""Parses hand-edited TOML files, and names the usual causes of their syntax errors."""

import re
import tomllib
from typing import Any, Final

from facechain.system.files.text_decoding import decode_text, look_alike_advice, unreadable_byte

__all__ = ("decode_text", "read_toml", "unreadable_byte")

_LINE: Final = re.compile(r"\(at line (\d+), column \d+\)$")
_LINE_CHARACTERS_MAX: Final = 300
"""Only so much of a line is searched for a cause, which keeps the search quick in any file."""
_CAUSES: Final = (
    (
        re.compile(r'"[^"]*\\'),
        "a backslash has a special meaning in double quotes, so put a path in single quotes, or use forward slashes",
    ),
    (
        re.compile(r"=\s*(?:True|False|TRUE|FALSE|(?i:yes|no|on|off))\s*(?:#|$)"),
        "write true or false, in lower case",
    ),
    (
        re.compile(r"""^[^=]*=\s*\[?\s*(?!true\b|false\b)(?:[A-Za-z/~]|[\d.]+[:/])[^"']*$"""),
        "put text in quotes",
    ),
    (re.compile(r"^\s*[\w-]+\s*:"), "write NAME = VALUE"),
)
"""Patterns of a line that TOML refuses, each with the advice for it. The first match applies."""


def read_toml(data: bytes) -> dict[str, Any]:
    """Parse the bytes of a TOML file.

    Raises:
        UnicodeDecodeError: the file has an unsupported encoding.
        ValueError: the TOML is invalid. The message points out a common cause, such as a curly quote or a
            Windows path.
        RecursionError: the TOML is nested too deeply.
    """
    text = decode_text(data)
    try:
        return tomllib.loads(text)
    except ValueError as error:
        advice = _advice_for_line(text, error) or look_alike_advice(text)
        if not advice:
            raise
        raise ValueError(f"{error}{advice}") from error


def _advice_for_line(text: str, error: ValueError) -> str:
    place = _LINE.search(str(error))
    if place is None or str(error).startswith("Cannot "):  # a repeated key or table, whatever its value
        return ""
    line = text.split("\n")[int(place[1]) - 1][:_LINE_CHARACTERS_MAX]
    if look_alike_advice(line):
        return look_alike_advice(text, int(place[1]))
    return next((f"; {advice}" for pattern, advice in _CAUSES if pattern.search(line)), "")
