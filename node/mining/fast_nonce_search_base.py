"""The base class of the fast nonce searches, which compare only the first 32 bits of each hash with the target.

The few nonces that pass this filter are confirmed with `hashlib`. Each backend is also tested against
`hashlib` before it is used. This module imports only the standard library.
"""

import struct
from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from .hashlib_nonce_search import NONCE_SPACE, PREFIX_BYTES, TARGET_BYTES, search
from .sha256_midstate import BLOCK_BYTES, state_after

WORD_SPACE: Final = 2**32
TAIL: Final = PREFIX_BYTES - PREFIX_BYTES % BLOCK_BYTES
"""Byte offset in a block header at which the last 64-byte chunk of SHA-256's input begins. It has the nonce."""
FIRST_WORD_BITS: Final = 8 * TARGET_BYTES - 32


class SearchSelfTestFailed(Exception):
    """A compiled nonce search gave a different result than `hashlib` in its self-test."""


class FirstWordSearch(ABC):
    """Base class of the compiled and GPU nonce searches.

    A subclass quickly finds nonces whose hash is small enough in its first 32 bits. This class then checks
    their whole hash with `hashlib`. To search a range of nonces, call the instance like a function.
    """

    name: str
    """The backend's name, for messages."""
    group: int
    """Number of consecutive nonces that this search hashes at once.

    The search reports only which such group contains a match, and `hashlib` then finds the exact nonce.
    """

    @abstractmethod
    def first(self, words: Sequence[int], high: int, low: int, count: int, limit: int) -> int:
        """Scan `count` consecutive nonces for one whose hash, in its first 32 bits, is at most `limit`.

        Nonces are hashed in groups. Return how far from the starting nonce the first group with a match
        begins, or -1 if there is no match. `high` and `low` are the upper and lower 32 bits of the starting
        nonce. `words` is the header's precomputed hash state, from `words_of`.
        """

    def __call__(self, prefix: bytes, target: int, start: int, count: int) -> int | None:
        """Return the first nonce in start..start + count - 1 that gives a hash strictly below `target`, or None."""
        if len(prefix) != PREFIX_BYTES or start < 0 or start + count > NONCE_SPACE or not 0 < target < 2**256:
            return search(prefix, target, start, count)
        words = self.words(prefix)
        limit, end, nonce = target >> FIRST_WORD_BITS, start + count, start
        while nonce < end:
            high, low = divmod(nonce, WORD_SPACE)
            span = min(end - nonce, WORD_SPACE - low)
            offset = self.first(words, high, low, span, limit)
            if offset < 0:
                nonce += span
                continue
            group = min(self.group, span - offset)
            found = search(prefix, target, nonce + offset, group)
            if found is not None:
                return found
            nonce += offset + group
        return None

    def words(self, prefix: bytes) -> Sequence[int]:
        """Return the SHA-256 state and input words that all nonces share. `prefix` is the header without a nonce."""
        return words_of(prefix)

    def check(self, nonces: int = 2**14) -> None:
        """Run a self-test, and raise SearchSelfTestFailed unless this search finds the same nonces as `hashlib`."""
        prefix = bytes(range(PREFIX_BYTES))
        for target in (2**255, 2**245):
            expected, got = search(prefix, target, 0, nonces), self(prefix, target, 0, nonces)
            if expected != got:
                raise SearchSelfTestFailed(
                    f"{self.name} failed its self-test: it found nonce {got}, not {expected}"
                )


@lru_cache(maxsize=4)
def words_of(prefix: bytes) -> tuple[int, ...]:
    """Precompute the part of a block header's hash that is the same for every nonce.

    `prefix` is the header without its nonce. Return 14 words of 32 bits: the SHA-256 midstate after the first
    128 bytes (8 words), then the header's remaining 6 words.
    """
    return *state_after(prefix[:TAIL]), *struct.unpack(f">{(PREFIX_BYTES - TAIL) // 4}I", prefix[TAIL:])
