"""Hashes, ids and keys on the command line, all of 32 bytes in hex."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ...node.client.base.hashes import HASH_DIGITS, parse_hash
from ..errors import UsageError

HASH_BYTES: Final = HASH_DIGITS // 2


def read_hash(what: str, text: str) -> bytes:
    """Return the 32 bytes that `text` spells; UsageError names `what` for anything else."""
    found = parse_hash(text)
    if found is None:
        raise UsageError(what, expected=f"{HASH_DIGITS} hex digits", got=repr(text))
    return found


def hash_unless_file(text: str) -> bytes | None:
    """Return the 32 bytes that `text` spells; None when it spells none, or when a file has this name."""
    found = parse_hash(text)
    return None if found is None or Path(text).exists() else found
