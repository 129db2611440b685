"""The code word of a watermark: how 8 bytes become 672 signs that survive errors, and how they are found again.

Owns the bits: the 8 bytes, a check value, and bits that whoever sets a watermark may choose, so that the code word
suits the picture. They go through a convolutional code that bites its own tail. It has no begin and no end, so no bit
is weaker than others.

Source: the code is the best one of rate 1/3 and memory 10 (K. J. Larsen, "Short convolutional codes with maximal free
distance for rates 1/2, 1/3 and 1/4", IEEE Transactions on Information Theory 19, 1973), sent twice: free distance 44.
"""

from __future__ import annotations

from functools import cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ...consensus.base.hashing import tagged_hash
from ..watermark_code import CODE_BYTES

CHECK_BYTES: Final = 3
FREE_BITS: Final = 24
BITS: Final = 8 * (CODE_BYTES + CHECK_BYTES) + FREE_BITS
"""Of a word: before it is coded."""

GENERATORS: Final = (0o2353, 0o2671, 0o3175) * 2
MEMORY: Final = 10
CODED: Final = BITS * len(GENERATORS)
"""Signs of a code word."""

OPEN: Final = -1
"""A bit of a word that is not given."""

_CHECK_TAG: Final = "facechain/watermark/v1"
_STATES: Final = 1 << MEMORY
_FREE: Final = np.arange(FREE_BITS) * BITS // FREE_BITS
_GIVEN: Final = np.setdiff1d(np.arange(BITS), _FREE)

Word = NDArray[np.int8]
Signs = NDArray[np.float32]


def word_of(code: bytes) -> Word:
    """Return the word of 8 bytes; its free bits are `OPEN`."""
    word = np.full(BITS, OPEN, np.int8)
    word[_GIVEN] = np.unpackbits(np.frombuffer(code + _check_value(code), np.uint8))
    return word


def code_of(word: Word) -> bytes | None:
    """Return the 8 bytes of a word without open bits; None when the check value is another one."""
    told = np.packbits(word[_GIVEN]).tobytes()
    code, check = told[:CODE_BYTES], told[CODE_BYTES:]
    return code if check == _check_value(code) else None


def _check_value(code: bytes) -> bytes:
    return tagged_hash(_CHECK_TAG, code)[:CHECK_BYTES]


def encode(word: Word) -> Signs:
    """Return the signs, 1 and -1, that a word without open bits is coded into."""
    taps = np.array([[generator >> age & 1 for age in range(MEMORY + 1)] for generator in GENERATORS])
    history = np.stack([np.roll(word, age) for age in range(MEMORY + 1)])
    return (taps @ history % 2 * 2 - 1).T.ravel().astype(np.float32)


def nearest_words(soft: NDArray[np.float32], wanted: Word | None = None) -> Word:
    """Return the words whose code words are nearest to rows of `CODED` numbers, of which signs and sizes count.

    The bits that `wanted` gives are as there. This is Viterbi's algorithm, twice around the word: by the second lap, the
    state in which the tail is bitten is known.
    """
    rows = len(soft)
    gains = soft.reshape(rows, BITS, len(GENERATORS)).transpose(1, 0, 2) @ _outputs().T
    if wanted is not None:
        for bit in (0, 1):
            gains[wanted == bit, :, 1 - bit :: 2] = -np.inf
    best = np.zeros((rows, _STATES), np.float32)
    had_one = np.empty((2 * BITS, rows, _STATES), np.bool_)
    for step in range(2 * BITS):
        reached = gains[step % BITS] + best.repeat(2, axis=1)
        without, with_one = reached[:, :_STATES], reached[:, _STATES:]
        np.greater(with_one, without, out=had_one[step])
        best = np.maximum(with_one, without)
    return _trace_back(best.argmax(1), had_one)


def _trace_back(state: NDArray[np.intp], had_one: NDArray[np.bool_]) -> Word:
    """Return the bits of the middle of two laps, which know what comes before and after them."""
    every = np.arange(len(state))
    bits = np.empty((len(state), 2 * BITS), np.int8)
    for step in range(2 * BITS - 1, -1, -1):
        bits[:, step] = state & 1
        state = (state + _STATES * had_one[step, every, state]) >> 1
    half = BITS // 2
    return np.roll(bits[:, half : half + BITS], half, axis=1)


@cache
def _outputs() -> NDArray[np.float32]:
    """Return what goes out for each register: the newest bit, which is its lowest, and the `MEMORY` bits before it."""
    return np.array(
        [
            [(register & generator).bit_count() % 2 * 2 - 1 for generator in GENERATORS]
            for register in range(2 * _STATES)
        ],
        np.float32,
    )
