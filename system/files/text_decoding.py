"""Decodes hand-edited text, whatever line endings and byte-order mark the editor used, and explains its faults.

Windows editors put a byte-order mark before UTF-8, and save "Unicode" as UTF-16 with one. `json.detect_encoding`
recognises these. A code page such as Windows-1250 is never guessed, because a wrong guess silently changes names.
"""

import json
import re
import unicodedata
from typing import Final

from facechain.system.errors import FileRejected

SHOWN_BYTES: Final = 40
"""Number of bytes that an error message shows on each side of an undecodable byte."""

_LOOK_ALIKE: Final = re.compile("[\u00a0\u2000-\u200b\u202f\u3000\u2018-\u201f]")
"""Matches the special spaces and quotation marks that web pages and word processors substitute for ASCII ones."""


class UndecodableText(FileRejected):
    """A file is in an encoding other than UTF-8 or UTF-16."""

    @classmethod
    def of(
        cls, name: str, error: UnicodeDecodeError, *, form: str = "text", lines_before: int = 0
    ) -> UndecodableText:
        """Name the file and the line. `lines_before` counts the lines that precede the bytes in `error`."""
        before = re.split(rb"\r\n?|\n", error.object[: error.start])
        after = re.split(rb"[\r\n]", error.object[error.start : error.start + SHOWN_BYTES])[0]
        shown = (before[-1][-SHOWN_BYTES:] + after).strip().decode("ascii", "backslashreplace")
        return cls(
            f"{name} line {lines_before + len(before)} cannot be read as UTF-8: {shown}",
            advice=f"the file has another encoding; save it as '{form} UTF-8'",
        )


def unreadable_byte(error: UnicodeDecodeError) -> str:
    """Describe a decoding error for the user: the offending byte, its line, and what to do."""
    line = error.object.count(b"\n", 0, error.start) + 1
    return f"byte 0x{error.object[error.start]:02x} in line {line}; save it as UTF-8"


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, UTF-16 or UTF-32, and normalise line endings. Raises UnicodeDecodeError."""
    return _with_plain_line_ends(data.decode(json.detect_encoding(data), errors))


def decode_file(name: str, data: bytes) -> str:
    """Decode the content of the file `name` like `decode_text`. Raises UndecodableText."""
    try:
        return decode_text(data)
    except UnicodeDecodeError as error:
        raise UndecodableText.of(name, error) from error


def decode_marked_text(data: bytes) -> str:
    """Decode like `decode_text`, but take all text without a byte-order mark for UTF-8.

    Stored keys and the verdicts on stored cards depend on this rule.
    """
    encoding = json.detect_encoding(data)
    return _with_plain_line_ends(data.decode("utf-8" if encoding.endswith(("-le", "-be")) else encoding))


def _with_plain_line_ends(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def look_alike_advice(text: str, line: int = 1) -> str:
    """Return advice to append to a syntax error, if `text` has a curly quote or a special space in or after `line`."""
    for number, content in enumerate(text.split("\n")[line - 1 :], line):
        if odd := _LOOK_ALIKE.search(content):
            return f"; replace the {unicodedata.name(odd[0])} on line {number} with a plain character"
    return ""


def json_advice(error: json.JSONDecodeError) -> str:
    """Return advice to append to a syntax error in hand-written JSON, or "" if it has none of the usual causes."""
    before, rest = error.doc[: error.pos].rstrip(), error.doc[error.pos :]
    if "escape" in error.msg:
        return "; use / instead of backslashes in paths"
    if "trailing comma" in error.msg or (before.endswith(",") and rest.startswith(("]", "}"))):
        return "; remove the comma after the last item"
    if rest.startswith("'"):
        return "; use double quotes"
    if rest.startswith(("True", "False")):
        return "; write true or false, in lower case"
    if rest.startswith(("//", "/*", "#")):
        return "; JSON does not allow comments"
    return look_alike_advice(error.doc, error.lineno)
