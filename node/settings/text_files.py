"""Decodes hand-edited text and TOML files, whatever line endings and byte-order mark the editor used.

Windows editors put a byte-order mark before UTF-8, and save "Unicode" as UTF-16 with one.
"""

from __future__ import annotations

import codecs
import re
import tomllib
import unicodedata
from typing import Any, Final

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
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
    """Decode UTF-8, or UTF-16 with a byte-order mark, and normalise line endings. Raises UnicodeDecodeError."""
    encoding = next((name for mark, name in _MARKS if data.startswith(mark)), "utf-8")
    return data.decode(encoding).replace("\r\n", "\n").replace("\r", "\n")


def read_toml(data: bytes) -> dict[str, Any]:
    """Parse the bytes of a TOML file.

    Raises:
        UnicodeDecodeError: the file has an unsupported encoding.
        ValueError: the TOML is invalid. The message points out any look-alike character, such as a curly
            quote.
        RecursionError: the TOML is nested too deeply.
    """
    text = decode_text(data)
    try:
        return tomllib.loads(text)
    except ValueError as error:
        odd = _LOOK_ALIKE.search(text)
        if odd is None:
            raise
        line = text.count("\n", 0, odd.start()) + 1
        raise ValueError(
            f"{error}; replace the {unicodedata.name(odd[0])} in line {line} with a plain character"
        ) from error
