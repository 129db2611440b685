"""Parses JSON from outside with a fixed limit on its nesting.

`json` continues until the stack is full, so the memory that a document can take would depend on `ulimit -s`.
"""

import json
from itertools import accumulate
from typing import Any, Final

DEPTH_MAX: Final = 1_000
"""The deepest nesting of arrays and objects that is passed to the parser."""

_DEPTH_CHANGES: Final = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
"""Turns an opening bracket into the signed byte 1, and a closing one into -1."""
_OTHER_BYTES: Final = bytes(set(range(256)) - set(b'"[{]}'))


class NestedTooDeeply(ValueError, RecursionError):
    """A document exceeds `DEPTH_MAX`. The parser may raise a plain RecursionError shortly before that depth."""


def parse_json(data: str | bytes | bytearray, **options: Any) -> Any:
    """Parse a document like `json.loads`, but raise NestedTooDeeply if it has more than `DEPTH_MAX` levels."""
    if isinstance(data, bytes | bytearray):
        data = data.decode(json.detect_encoding(data), "surrogatepass")
    if isinstance(data, str):  # for any other value, `json` raises the TypeError that callers expect
        check_depth(data)
    return json.loads(data, **options)


def check_depth(text: str) -> None:
    """Raise NestedTooDeeply if more than `DEPTH_MAX` brackets are open at once. Those in strings do not count."""
    if len(text) <= DEPTH_MAX or text.count("[") + text.count("{") <= DEPTH_MAX:
        return
    unescaped = text.encode("ascii", "replace").replace(b"\\\\", b"").replace(b'\\"', b"")
    # Most strings are empty by now. Dropping them keeps the list of pieces short.
    structure = unescaped.translate(_DEPTH_CHANGES, _OTHER_BYTES).replace(b'""', b"")
    changes = bytearray()
    for outside_strings in structure.split(b'"')[::2]:
        changes += outside_strings
    if DEPTH_MAX + 1 in accumulate(memoryview(changes).cast("b")):
        raise NestedTooDeeply(f"the JSON is nested more than {DEPTH_MAX:,} levels deep")
