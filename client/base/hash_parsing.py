"""Parses hashes that users type or paste."""

import re
from pathlib import Path
from typing import Final

from facechain.consensus.base.display import SHORT_ID_DIGITS

from .errors import UsageError

HASH_DIGITS: Final = 64
_PREFIX: Final = re.compile(r"^(0x|sha-?256:)+", re.IGNORECASE)
_INVISIBLE: Final = re.compile(r"[\s\ufeff\u200b\udcfe\udcff]")
"""Matches whitespace and byte-order marks. The last two are the mark of UTF-16, as `$(cat FILE)` passes it."""
_DIGITS: Final = re.compile(f"[0-9a-fA-F]{{{HASH_DIGITS}}}")


def parse_hash(text: str) -> bytes | None:
    """Parse 64 hex digits into 32 bytes, ignoring whitespace and a `0x` or `sha256:` prefix. Return None if invalid."""
    digits = _digits(text)
    return bytes.fromhex(digits) if _DIGITS.fullmatch(digits) else None


def hash_unless_file(text: str) -> bytes | None:
    """Parse `text` as 64 hex digits. Return None if it is not a hash, or if a file of that name exists."""
    digest = parse_hash(text)
    return None if digest is None or Path(text).exists() else digest


def read_digest(text: str) -> bytes:
    """Parse a hash in hex. Raise UsageError if it is invalid."""
    found = parse_hash(text)
    if found is None:
        raise UsageError(
            f"{text!r} is not a hash of {HASH_DIGITS} hex digits",
            advice="to specify a file, pass a pathlib.Path",
        )
    return found


def parse_short_id(text: str) -> str | None:
    """Return the start of an id in lower case, or None unless it has 12 to 63 hex digits. An ellipsis may follow."""
    digits = _digits(text).rstrip("….").lower()
    return digits if re.fullmatch(f"[0-9a-f]{{{SHORT_ID_DIGITS},{HASH_DIGITS - 1}}}", digits) else None


def hash_fault(text: str) -> str:
    """Say why `parse_hash` refuses `text`."""
    digits = _digits(text)
    if other := re.search("[^0-9a-fA-F]", digits):
        return f"{other[0]!r} is not a hex digit"
    return f"it has {len(digits)}"


def _digits(text: str) -> str:
    return _PREFIX.sub("", _INVISIBLE.sub("", text))
