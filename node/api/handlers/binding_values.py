"""The soft bindings that can be asked for, and their values as a request has them: in base64.

Owns what is refused. A value that is whole and that nothing here has is no fault.
"""

from __future__ import annotations

import base64
import binascii
import re
from typing import Final

from ....media.marks.iscc_units import is_searchable, read_image_codes, read_units
from ....media.marks.manifest_store import FINGERPRINT
from ....media.marks.trustmark_code import TRUSTMARK, code_of_binding
from ..base.limits import SOFT_BINDING_CHARACTERS_MAX
from ..base.problems import bad_request

ALGORITHMS: Final = (FINGERPRINT, TRUSTMARK)
"""By their names in C2PA's list."""

_TRUSTMARK: Final = re.compile(r"[0-3]\*[01]{40,75}")


def check_algorithm(name: object) -> None:
    """Refuse what cannot be asked for."""
    if name not in ALGORITHMS:
        raise bad_request("alg", expected=" or ".join(ALGORITHMS), got=str(name)[:80])


def read_iscc(value: object) -> tuple[bytes, ...]:
    """Return the units in a value of `FINGERPRINT` that can be searched for, with their headers."""
    units = read_units(_decode(value))
    if not units:
        raise bad_request("value", expected="ISCC units of 256 bits, in base64", got=str(value)[:80])
    return tuple(filter(is_searchable, dict.fromkeys(units)))


def read_fingerprints(value: object) -> tuple[bytes, ...]:
    """Return the bodies of the Image-Codes among them."""
    return read_image_codes(b"".join(read_iscc(value)))


def read_trustmark(value: object) -> bytes | None:
    """Return the 8 bytes that a value of `TRUSTMARK` says; None when it is that of somebody else's picture."""
    text = _decode(value).decode("ascii", errors="replace")
    if _TRUSTMARK.fullmatch(text) is None:
        raise bad_request(
            "value", expected="the schema, an asterisk and the bits, in base64", got=str(value)[:80]
        )
    return code_of_binding(text)


def _decode(value: object) -> bytes:
    """Return what base64 says, plain or for URLs, in which a plus may have become a space; nothing if it is none."""
    if not isinstance(value, str) or len(value) > SOFT_BINDING_CHARACTERS_MAX:
        raise bad_request(
            "value",
            expected=f"base64 of at most {SOFT_BINDING_CHARACTERS_MAX} characters",
            got="something else",
        )
    text = value.replace(" ", "+").replace("-", "+").replace("_", "/").rstrip("=")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        return b""
