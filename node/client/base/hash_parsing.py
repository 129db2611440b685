"""Parses hashes that users type or paste."""

from __future__ import annotations

import re
from typing import Final

HASH_DIGITS: Final = 64
_PREFIX: Final = re.compile(r"^(0x|sha-?256:)+", re.IGNORECASE)
_DIGITS: Final = re.compile(f"[0-9a-fA-F]{{{HASH_DIGITS}}}")


def parse_hash(text: str) -> bytes | None:
    """Parse 64 hex digits into 32 bytes, ignoring whitespace and a `0x` or `sha256:` prefix. Return None if invalid."""
    digits = _PREFIX.sub("", "".join(text.split()))
    return bytes.fromhex(digits) if _DIGITS.fullmatch(digits) else None
