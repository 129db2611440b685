"""Adds error correction to a watermark's 8 bytes, so that they can be read from a degraded copy.

The bits to protect are called a "word": the 8 bytes, a checksum, and some free bits. The free bits carry no
information, and are chosen so that the image needs less change. A convolutional code expands the word into
672 values of +1 or -1. It is tail-biting: it treats the word as a circle, so the first and last bits are as
well protected as the others.

Source: the convolutional code is the best one of rate 1/3 and memory 10 (K. J. Larsen, "Short convolutional
codes with maximal free distance for rates 1/2, 1/3 and 1/4", IEEE Transactions on Information Theory 19,
1973). Its output is embedded twice, which gives a free distance of 44.
"""

from functools import cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.hashing import tagged_hash

from .registration_code import CODE_BYTES

CHECK_BYTES: Final = 3
FREE_BITS: Final = 24
BITS: Final = 8 * (CODE_BYTES + CHECK_BYTES) + FREE_BITS
"""The number of watermark bits before error-correction coding.

They are the 8-byte code, its check value, and free bits that the embedder chooses to suit the image.
"""

GENERATORS: Final = (0o2353, 0o2671, 0o3175) * 2
MEMORY: Final = 10
CODED: Final = BITS * len(GENERATORS)
"""The number of bits in a watermark after error-correction coding. Each is embedded as a sign, +1 or -1."""

UNSET_BIT: Final = -1
"""The placeholder for a watermark bit whose value has not been chosen yet.

Such bits carry no information. Embedding later sets them so that the image needs less change.
"""

_CHECK_TAG: Final = "facechain/watermark/v1"
_STATES: Final = 1 << MEMORY
_FREE: Final = np.arange(FREE_BITS) * BITS // FREE_BITS
_GIVEN: Final = np.setdiff1d(np.arange(BITS), _FREE)

Word = NDArray[np.int8]
Signs = NDArray[np.float32]


def word_of(code: bytes) -> Word:
    """Return the bits of an 8-byte watermark code and its checksum, before error-correction coding.

    The result also has filler bits, set to `UNSET_BIT`. Embedding later chooses them to suit the image.
    """
    word = np.full(BITS, UNSET_BIT, np.int8)
    word[_GIVEN] = np.unpackbits(np.frombuffer(code + _check_value(code), np.uint8))
    return word


def code_of(word: Word) -> bytes | None:
    """Extract the 8-byte code from decoded bits, or return None if the check value does not match."""
    payload = np.packbits(word[_GIVEN]).tobytes()
    code, check = payload[:CODE_BYTES], payload[CODE_BYTES:]
    return code if check == _check_value(code) else None


def _check_value(code: bytes) -> bytes:
    return tagged_hash(_CHECK_TAG, code)[:CHECK_BYTES]


def encode(word: Word) -> Signs:
    """Add error correction to a watermark's bits with a convolutional code, and return values of +1 and -1.

    Every bit must be 0 or 1; none may still be the placeholder `UNSET_BIT`.
    """
    taps = np.array([[generator >> age & 1 for age in range(MEMORY + 1)] for generator in GENERATORS])
    history = np.stack([np.roll(word, age) for age in range(MEMORY + 1)])
    return np.asarray((taps @ history % 2 * 2 - 1).T.ravel(), np.float32)


def nearest_words(soft: NDArray[np.float32], wanted: Word | None = None) -> Word:
    """Correct the errors in watermark bits that were read from an image, and return the most likely original bits.

    A watermark is embedded as 672 values of +1 or -1, and each row of `soft` is one measurement of them all.
    A value's sign is the bit that was read, and its size is the confidence. `wanted` has an entry for each
    bit of the result: 0 or 1 forces that bit, and -1 leaves it open.

    This is the Viterbi algorithm. The bits were encoded as a circle without a known start, so the algorithm
    goes around twice, and the first lap finds the start state.
    """
    rows = len(soft)
    gains = soft.reshape(rows, BITS, len(GENERATORS)).transpose(1, 0, 2) @ _outputs().T
    if wanted is not None:
        for bit in (0, 1):
            gains[wanted == bit, :, 1 - bit :: 2] = -np.inf
    best = np.zeros((rows, _STATES), np.float32)
    had_one = np.empty((2 * BITS, rows, _STATES), np.bool_)
    reached = np.empty((rows, 2 * _STATES), np.float32)
    without, with_one = reached[:, :_STATES], reached[:, _STATES:]
    for step in range(2 * BITS):
        reached[:, ::2] = reached[:, 1::2] = best
        reached += gains[step % BITS]
        np.greater(with_one, without, out=had_one[step])
        best = np.maximum(with_one, without)
    return _trace_back(best.argmax(1), had_one)


def _trace_back(last_states: NDArray[np.intp], had_one: NDArray[np.bool_]) -> Word:
    """Recover the decoded watermark bits from the choices that the Viterbi algorithm recorded, working backwards.

    The algorithm went through the bits twice. They are taken from the middle of that run, where they are most
    reliable.
    """
    bits = np.empty((len(last_states), 2 * BITS), np.int8)
    for row, last_state in enumerate(last_states):
        state = int(last_state)
        for step in range(2 * BITS - 1, -1, -1):
            bits[row, step] = state & 1
            state = (state + _STATES * had_one.item(step, row, state)) >> 1
    half = BITS // 2
    return np.roll(bits[:, half : half + BITS], half, axis=1)


@cache
def _outputs() -> NDArray[np.float32]:
    """Return a lookup table of the six values (+1 or -1) that the error-correcting encoder emits for one input bit.

    The table has a row for each combination of the last 11 input bits, with the newest as the lowest bit of
    the row number.
    """
    return np.array(
        [
            [(register & generator).bit_count() % 2 * 2 - 1 for generator in GENERATORS]
            for register in range(2 * _STATES)
        ],
        np.float32,
    )
