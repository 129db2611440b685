"""The 8 bytes of a watermark in a TrustMark: how its 68 bits say them, and how C2PA writes these.

A TrustMark is a watermark by Adobe, which other people's tools read. They look its value up at a node, so nodes know it
without the trained models that set and read it in pixels (`media.marks.trustmark`).

Source: ``docs/protocol.md``, section "Watermarks"; C2PA's list of soft binding algorithms.
"""

from __future__ import annotations

import re
from typing import Final

from ..watermark_code import CODE_BYTES

TRUSTMARK: Final = "com.adobe.trustmark.P"
"""Its name in C2PA's list. Models of the other variants do not read it."""

SCHEMA: Final = 2
"""BCH_4: 68 bits, of which 4 that were read wrong are put right."""

ENDING: Final = "1010"
"""Behind the 64 bits; shorter values of other people end with zeros."""

_OWN: Final = re.compile(f"[01]{{{8 * CODE_BYTES}}}{ENDING}")


def payload_of(code: bytes) -> str:
    """Return the bits that say 8 bytes."""
    return f"{int.from_bytes(code, 'big'):0{8 * CODE_BYTES}b}{ENDING}"


def code_in(payload: str) -> bytes | None:
    """Return the 8 bytes that bits say; None when they are not ours."""
    if _OWN.fullmatch(payload) is None:
        return None
    return int(payload.removesuffix(ENDING), 2).to_bytes(CODE_BYTES, "big")


def binding_of(code: bytes) -> str:
    """Return the value of the soft binding."""
    return f"{SCHEMA}*{payload_of(code)}"


def code_of_binding(value: str) -> bytes | None:
    """Return the 8 bytes that the value of a soft binding says; None when it is not ours."""
    schema, _, payload = value.partition("*")
    return code_in(payload) if schema == str(SCHEMA) else None
