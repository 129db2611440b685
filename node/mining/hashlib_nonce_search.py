"""The reference nonce search: a `hashlib` loop that finds a nonce whose header hash is below the target.

The nonce is the last 8 of a header's 160 bytes. The SHA-256 state after the first 152 is reused, so each
nonce costs one compression (`docs/protocol.md`, "Blocks"). This module imports only the standard library, so
that worker processes start quickly.
"""

import hashlib
import struct
from typing import Final

PREFIX_BYTES: Final = 152
"""Size of a block header without its nonce."""
NONCE_SPACE: Final = 2**64
TARGET_BYTES: Final = 32


def search(prefix: bytes, target: int, start: int, count: int) -> int | None:
    """Return the first nonce in start..start + count - 1 that gives a hash strictly below `target`, or None.

    `prefix` is the header's first 152 bytes. Every hash meets a target of 2^256 or more. Raises ValueError if
    the prefix has another length or the nonces do not fit in 64 bits.
    """
    if len(prefix) != PREFIX_BYTES:
        raise ValueError(f"header prefix: expected {PREFIX_BYTES} bytes, got {len(prefix)}")
    if start < 0 or count < 0 or start + count > NONCE_SPACE:
        raise ValueError(f"nonces: expected a range below 2^64, got {start} and {count} more")
    if target >> (8 * TARGET_BYTES):
        return start if count else None
    copy = hashlib.sha256(prefix).copy
    pack = struct.Struct(">Q").pack
    limit = target.to_bytes(TARGET_BYTES, "big")  # big-endian bytes compare as the numbers do
    for nonce in range(start, start + count):
        state = copy()
        state.update(pack(nonce))
        if state.digest() < limit:
            return nonce
    return None
