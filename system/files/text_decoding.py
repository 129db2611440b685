"""Decodes hand-edited text, whatever line endings and byte-order mark the editor used, and explains its faults.

Windows editors put a byte-order mark before UTF-8, and save "Unicode" as UTF-16 with one.
"""

from __future__ import annotations

import codecs
import json
import re
import unicodedata
from typing import Final

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # it starts with the mark of UTF-16
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_LOOK_ALIKE: Final = re.compile("[\u00a0\u2000-\u200b\u202f\u3000\u2018-\u201f]")
"""Matches the special spaces and quotation marks that web pages and word processors substitute for ASCII ones."""


def unreadable_byte(error: UnicodeDecodeError) -> str:
    """Describe a decoding error for the user: the offending byte, its line, and what to do."""
    line = error.object.count(b"\n", 0, error.start) + 1
    return f"byte 0x{error.object[error.start]:02x} in line {line}; save it as UTF-8"


def decode_text(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 or UTF-32 with a byte-order mark, and normalise line endings.

    Raises UnicodeDecodeError.
    """
    encoding = next((name for mark, name in _MARKS if data.startswith(mark)), "utf-8")
    return data.decode(encoding).replace("\r\n", "\n").replace("\r", "\n")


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
