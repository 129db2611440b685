"""Parses the base64 values by which clients search for an image's C2PA manifest ("soft bindings").

A value is an ISCC (International Standard Content Code) fingerprint or a TrustMark watermark. A malformed
value is rejected with 400. A well-formed value that matches nothing is not an error.
"""

import base64
import binascii
import re
from typing import Final

from facechain.media.marks.iscc_parser import is_searchable, read_units
from facechain.media.marks.manifest_parser import FINGERPRINT
from facechain.media.watermark.trustmark_payload import TRUSTMARK, code_of_binding
from facechain.node.api.base.error_responses import bad_request
from facechain.node.api.base.limits import SOFT_BINDING_CHARACTERS_MAX

ALGORITHMS: Final = (FINGERPRINT, TRUSTMARK)
"""The kinds of fingerprint and watermark by which clients can search for C2PA manifests.

The names are those of the C2PA's official list of soft binding algorithms.
"""

_TRUSTMARK: Final = re.compile(r"[0-3]\*[01]{40,75}")


def check_algorithm(name: object) -> None:
    """Raise `ApiProblem` 400 unless `name` is a fingerprint or watermark algorithm that this node can search by."""
    if name not in ALGORITHMS:
        raise bad_request("alg", expected=" or ".join(ALGORITHMS), got=str(name)[:80])


def read_iscc(value: object) -> tuple[bytes, ...]:
    """Split a client's base64 ISCC (International Standard Content Code) into the fingerprints that it contains.

    Only the types of fingerprint that this node can search for are returned, without repeats. Each begins
    with its ISCC header, which gives its type.
    """
    units = read_units(_decode(value))
    if not units:
        raise bad_request("value", expected="ISCC units of 256 bits, in base64", got=str(value)[:80])
    return tuple(filter(is_searchable, dict.fromkeys(units)))


def read_trustmark(value: object) -> bytes | None:
    """Extract facechain's 8-byte watermark code from a client's base64 reading of a TrustMark watermark.

    Returns None if the watermark was made by another tool. Raises `ApiProblem` 400 if the value is malformed.
    """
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
    except binascii.Error, ValueError:
        return b""
