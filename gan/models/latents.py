"""Reads a batch's seed from text, and derives latent vectors and further seeds from it."""

import hashlib
from itertools import pairwise

from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.base.errors import ConfigError
from facechain.media.dataset.seed_text import seed_of_text
from facechain.media.portraits.codes import latent_batch as latent_batch  # noqa: PLC0414 - every generator uses it

LEAST_DISTINCT_BYTES = 20
"""A 32-byte seed with fewer distinct bytes counts as not random. Fewer than one in a million random seeds do."""


def parse_seed(text: str) -> bytes:
    """Convert text to a 32-byte seed. 64 hex digits are decoded, and any other text, such as a number, is hashed."""
    if not text:
        raise ConfigError("the seed is empty", advice="pass 64 hex digits or any text")
    if len(text) == 2 * SEED_BYTES:
        try:
            return bytes.fromhex(text)
        except ValueError:
            pass
    return seed_of_text(text)


def looks_random(text: str) -> bool:
    """Return whether a seed, as the user wrote it, could be 32 random bytes: 64 hex digits without a plain pattern.

    This cannot recognise the hash of a guessable text, or a seed that is known from elsewhere.
    """
    seed = parse_seed(text)
    steps = {(after - before) % 256 for before, after in pairwise(seed)}
    return seed.hex() == text.lower() and min(len(set(seed)), len(steps)) >= LEAST_DISTINCT_BYTES


def derive_seed(seed: bytes, purpose: str) -> int:
    """Derive a 32-bit seed for a library's random number generator. Each `purpose` gets a different one."""
    return int.from_bytes(hashlib.sha256(purpose.encode() + b"\x00" + seed).digest()[:4], "big")
