"""Converts facechain's 8-byte watermark code to and from the forms used by TrustMark, Adobe's watermark.

In the pixels, a TrustMark holds 68 bits (its payload). In a C2PA manifest, it is written as text (a "soft
binding" value). Third-party tools read a TrustMark and send that text to a node to look it up. Nodes
therefore need these conversions, but not the trained models in `media.watermark.trustmark`.

Source: ``docs/protocol.md``, section "Watermarks"; C2PA's list of soft binding algorithms.
"""

import re
from typing import Final

from .registration_code import CODE_BYTES

TRUSTMARK: Final = "com.adobe.trustmark.P"
"""The name by which a C2PA manifest identifies Adobe's TrustMark watermark in the variant P, which facechain uses.

The models of TrustMark's other variants cannot read such a watermark.
"""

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
    """Return the text by which a C2PA manifest names the TrustMark watermark that carries `code`.

    The text is the number of TrustMark's error correction schema (2), an asterisk, and 68 binary digits.
    """
    return f"{SCHEMA}*{payload_of(code)}"


def code_of_binding(value: str) -> bytes | None:
    """Extract facechain's 8-byte code from the text by which a C2PA manifest names a TrustMark watermark.

    The text must be the schema number 2, an asterisk, and 68 binary digits. Return None if it has another
    form, or the watermark is not one of facechain's.
    """
    schema, _, payload = value.partition("*")
    return code_in(payload) if schema == str(SCHEMA) else None
