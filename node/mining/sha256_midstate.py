"""SHA-256's constants and compression function in plain Python, for the midstate that `hashlib` does not expose."""

import struct
from collections.abc import Iterator, Sequence
from itertools import count, islice
from math import isqrt
from typing import Final

_MASK: Final = 2**32 - 1
_TWICE: Final = 2**32 + 1
BLOCK_BYTES: Final = 64


def _primes() -> Iterator[int]:
    return (number for number in count(2) if all(number % smaller for smaller in range(2, isqrt(number) + 1)))


def _cube_root(number: int) -> int:
    """Return the largest whole number whose cube is at most `number`."""
    low, high = 0, 1 << (number.bit_length() // 3 + 1)
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if middle**3 <= number else (low, middle - 1)
    return low


# FIPS 180-4, sections 4.2.2 and 5.3.3: the first 32 bits of the fractional parts of roots of the first primes.
ROUND_CONSTANTS: Final = tuple(_cube_root(prime << 96) & _MASK for prime in islice(_primes(), 64))
INITIAL: Final = tuple(isqrt(prime << 64) & _MASK for prime in islice(_primes(), 8))


def state_after(message: bytes) -> tuple[int, ...]:
    """Return the SHA-256 midstate after `message`. Raises ValueError unless its length is a multiple of 64."""
    if len(message) % BLOCK_BYTES:
        raise ValueError(f"message: expected whole blocks of {BLOCK_BYTES} bytes, got {len(message)}")
    state = INITIAL
    for start in range(0, len(message), BLOCK_BYTES):
        state = _compress(state, struct.unpack(">16I", message[start : start + BLOCK_BYTES]))
    return state


def _compress(state: Sequence[int], block: Sequence[int]) -> tuple[int, ...]:
    """Return the SHA-256 state after compressing one 16-word `block` into `state`.

    To rotate a 32-bit word, the code multiplies it by 2^32 + 1 (`_TWICE`). That puts two copies side by side,
    so a plain shift rotates it.
    """
    words = list(block)
    for at in range(16, 64):
        near, far = words[at - 2], words[at - 15]
        near_twice, far_twice = near * _TWICE, far * _TWICE
        small = far_twice >> 7 ^ far_twice >> 18 ^ far >> 3
        large = near_twice >> 17 ^ near_twice >> 19 ^ near >> 10
        words.append((words[at - 16] + small + words[at - 7] + large) & _MASK)
    a, b, c, d, e, f, g, h = state
    for word, constant in zip(words, ROUND_CONSTANTS, strict=True):
        a_twice, e_twice = a * _TWICE, e * _TWICE
        first = h + (e_twice >> 6 ^ e_twice >> 11 ^ e_twice >> 25) + (g ^ e & (f ^ g)) + constant + word
        second = (a_twice >> 2 ^ a_twice >> 13 ^ a_twice >> 22) + (a & b | c & (a | b))
        a, b, c, d, e, f, g, h = (first + second) & _MASK, a, b, c, (d + first) & _MASK, e, f, g
    return tuple((old + new) & _MASK for old, new in zip(state, (a, b, c, d, e, f, g, h), strict=True))
