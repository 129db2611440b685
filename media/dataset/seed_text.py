"""Turns a text that a user types as a seed into the seed's 32 bytes."""

from typing import Final

from facechain.consensus.base.hashing import tagged_hash

SEED_TEXT_TAG: Final = "facechain/seed-text/v1"


def seed_of_text(text: str) -> bytes:
    return tagged_hash(SEED_TEXT_TAG, text.encode(errors="surrogateescape"))
