"""SHA-256, plain and with a tag for domain separation. Each tag is defined in the module that uses it."""

import hashlib
from typing import Final

HASH_BYTES: Final = 32
"""Size of every hash in the protocol."""

MAX_TAG_BYTES: Final = 255
"""Longest domain separation tag, since its length is encoded in one byte."""

ZERO_HASH: Final = bytes(HASH_BYTES)
"""32 zero bytes, used as a placeholder hash and as the root of an empty sparse Merkle tree."""


def sha256(data: bytes) -> bytes:
    """Return the 32-byte SHA-256 of `data` (FIPS 180-4)."""
    return hashlib.sha256(data).digest()


def tagged_hash(tag: str, *parts: bytes) -> bytes:
    """Return SHA-256(len(tag) as one byte ‖ tag in ASCII ‖ parts, concatenated).

    The length prefix keeps hashes with different tags distinct. The parts are not delimited, so the caller
    must pass fixed-size parts or include their lengths. Raises ValueError unless the tag is 1 to 255 ASCII
    bytes.
    """
    name = tag.encode("ascii")
    if not 1 <= len(name) <= MAX_TAG_BYTES:
        raise ValueError(f"tag: expected 1 to {MAX_TAG_BYTES} ASCII bytes, got {len(name)}")
    digest = hashlib.sha256(bytes((len(name),)) + name)
    for part in parts:  # avoid a copy: a part may be the pixels of a large image
        digest.update(part)
    return digest.digest()
