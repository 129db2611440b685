"""Parses the base64 values of C2PA soft binding queries: ISCC fingerprints and TrustMark watermarks.

A malformed value is rejected with 400. A well-formed value that matches nothing is not an error.
"""

from __future__ import annotations

import base64
import binascii
import re
from typing import Final

from ....media.marks.iscc_units import is_searchable, read_image_codes, read_units
from ....media.marks.manifest_store import FINGERPRINT
from ....media.watermark.trustmark_payload import TRUSTMARK, code_of_binding
from ..base.limits import SOFT_BINDING_CHARACTERS_MAX
from ..base.problems import bad_request

ALGORITHMS: Final = (FINGERPRINT, TRUSTMARK)
"""The supported soft binding algorithms, by their names in the C2PA list."""

_TRUSTMARK: Final = re.compile(r"[0-3]\*[01]{40,75}")


def check_algorithm(name: object) -> None:
    """Raise `ApiProblem` 400 unless `name` is a supported soft binding algorithm."""
    if name not in ALGORITHMS:
        raise bad_request("alg", expected=" or ".join(ALGORITHMS), got=str(name)[:80])


def read_iscc(value: object) -> tuple[bytes, ...]:
    """Decode a base64 ISCC code, and return the distinct fingerprints (units) in it that the node can search for.

    Each includes its ISCC header.
    """
    units = read_units(_decode(value))
    if not units:
        raise bad_request("value", expected="ISCC units of 256 bits, in base64", got=str(value)[:80])
    return tuple(filter(is_searchable, dict.fromkeys(units)))


def read_fingerprints(value: object) -> tuple[bytes, ...]:
    """Decode a base64 ISCC code, and return its Image-Code fingerprints without their ISCC headers."""
    return read_image_codes(b"".join(read_iscc(value)))


def read_trustmark(value: object) -> bytes | None:
    """Decode a base64 TrustMark value into facechain's 8-byte watermark code, or None if another tool made it."""
    text = _decode(value).decode("ascii", errors="replace")
    if _TRUSTMARK.fullmatch(text) is None:
        raise bad_request(
            "value", expected="the schema, an asterisk and the bits, in base64", got=str(value)[:80]
        )
    return code_of_binding(text)


def _decode(value: object) -> bytes:
    """Decode standard or URL-safe base64, in which `+` may have become a space. Return empty bytes if invalid."""
    if not isinstance(value, str) or len(value) > SOFT_BINDING_CHARACTERS_MAX:
        raise bad_request(
            "value",
            expected=f"base64 of at most {SOFT_BINDING_CHARACTERS_MAX} characters",
            got="a longer text or another type",
        )
    text = value.replace(" ", "+").replace("-", "+").replace("_", "/").rstrip("=")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        return b""
