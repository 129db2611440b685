"""Converts between an 8-byte watermark code, a TrustMark's 68-bit payload and its C2PA soft binding value.

TrustMark is Adobe's watermark, which third-party tools can read. They look its value up at a node, so nodes
need these conversions but not the trained models (`media.watermark.trustmark`).
Source: ``docs/protocol.md``, section "Watermarks"; C2PA's list of soft binding algorithms.
"""

from __future__ import annotations

import re
from typing import Final

from .registration_code import CODE_BYTES

TRUSTMARK: Final = "com.adobe.trustmark.P"
"""The identifier of TrustMark variant P in C2PA's list of soft binding algorithms. Other variants cannot read it."""

SCHEMA: Final = 2
"""TrustMark's error correction schema BCH_4: a 68-bit payload, in which up to 4 wrong bits are corrected."""

ENDING: Final = "1010"
"""The 4 bits appended to a 64-bit code to identify a TrustMark as facechain's. Other programs pad with zeros."""

_OWN: Final = re.compile(f"[01]{{{8 * CODE_BYTES}}}{ENDING}")


def payload_of(code: bytes) -> str:
    """Encode an 8-byte code as a TrustMark payload, a string of 68 binary digits."""
    return f"{int.from_bytes(code, 'big'):0{8 * CODE_BYTES}b}{ENDING}"


def code_in(payload: str) -> bytes | None:
    """Return the 8-byte code in a TrustMark payload, or None if the payload is not in facechain's format."""
    if _OWN.fullmatch(payload) is None:
        return None
    return int(payload.removesuffix(ENDING), 2).to_bytes(CODE_BYTES, "big")


def binding_of(code: bytes) -> str:
    """Return the C2PA soft binding value, `SCHEMA*PAYLOAD`, of the TrustMark with this code."""
    return f"{SCHEMA}*{payload_of(code)}"


def code_of_binding(value: str) -> bytes | None:
    """Return the 8-byte code in a TrustMark's soft binding value, or None if it is not in facechain's format."""
    schema, _, payload = value.partition("*")
    return code_in(payload) if schema == str(SCHEMA) else None
