"""Searches for a block's nonce on an NVIDIA GPU, with a kernel written in Triton.

The kernel tests many nonces in parallel. For each, it computes only SHA-256's last compression step, since
the earlier ones do not depend on the nonce.

Triton is installed with torch (the `producer` extra). With `TRITON_INTERPRET=1` the kernel runs on the CPU,
which gives the same results but is far too slow for mining.
"""

from collections.abc import Sequence
from typing import Final

import torch
import triton
import triton.language as tl

from .fast_nonce_search_base import FirstWordSearch
from .sha256_midstate import ROUND_CONSTANTS

AT_ONCE: Final = 2**30
"""Maximum number of nonces that one launch of the GPU kernel tests.

The kernel reports a match as a signed 32-bit offset, whose largest value is reserved for "no match".
"""

LANES = tl.constexpr(1_024)
"""Number of nonces that one instance of the kernel tests."""
NOTHING = tl.constexpr(2**31 - 1)
"""The sentinel that the kernel leaves in its result when no nonce matched."""
CONSTANTS = tl.constexpr(ROUND_CONSTANTS)
PADDING = tl.constexpr(0x80000000)
HEADER_BITS = tl.constexpr(8 * 160)


class CudaSearch(FirstWordSearch):
    """Searches for nonces on an NVIDIA card."""

    name = "triton"
    group = 1

    def __init__(self, device: str = "cuda") -> None:
        """Compile the GPU kernel, which takes seconds, and test it against `hashlib`.

        Raises SearchSelfTestFailed, or any error from Triton or CUDA.
        """
        self._device = device
        self.check(nonces=LANES.value)

    def first(self, words: Sequence[int], high: int, low: int, count: int, limit: int) -> int:
        for start in range(0, count, AT_ONCE):
            span = min(AT_ONCE, count - start)
            given = torch.tensor([*words, high, low + start, limit], dtype=torch.uint32, device=self._device)
            found = torch.full((1,), NOTHING.value, dtype=torch.int32, device=self._device)
            # The kernel has no floating-point arithmetic, but Triton warns unless fusion is chosen.
            _find[(triton.cdiv(span, LANES.value),)](given, span, found, enable_fp_fusion=False)
            number = int(found.item())
            if number != NOTHING.value:
                return start + number
        return -1


# Triton compiles the annotations of a kernel too, and accepts only its own types there.
@triton.jit  # type: ignore[untyped-decorator]
def _rotate_right(word: tl.tensor, bits: tl.constexpr) -> tl.tensor:
    return (word >> bits) | (word << (32 - bits))


# By default, Triton would spend seconds recompiling when `count` is 1 or not a multiple of 16.
@triton.jit(do_not_specialize=["count"])  # type: ignore[untyped-decorator]
def _find(words: tl.tensor, count: tl.tensor, found: tl.tensor) -> None:
    """The GPU kernel: hash `count` consecutive nonces, and store the offset of the first promising one in `found`.

    A nonce is promising if the first 32 bits of its hash do not exceed a limit. `words` holds 17 values: the
    SHA-256 midstate (8), the header's remaining words before the nonce (6), the upper and lower half of the
    first nonce, and the limit. `found` is updated with an atomic minimum.

    The rounds follow FIPS 180-4, section 6.2.2. The message schedule is a sliding window of sixteen
    variables.
    """
    numbers = tl.program_id(0) * LANES + tl.arange(0, LANES)
    zero = tl.zeros((LANES,), tl.uint32)
    a, b, c, d = (
        zero + tl.load(words),
        zero + tl.load(words + 1),
        zero + tl.load(words + 2),
        zero + tl.load(words + 3),
    )
    e, f, g, h = (
        zero + tl.load(words + 4),
        zero + tl.load(words + 5),
        zero + tl.load(words + 6),
        zero + tl.load(words + 7),
    )
    w0, w1, w2 = zero + tl.load(words + 8), zero + tl.load(words + 9), zero + tl.load(words + 10)
    w3, w4, w5 = zero + tl.load(words + 11), zero + tl.load(words + 12), zero + tl.load(words + 13)
    w6, w7 = zero + tl.load(words + 14), numbers.to(tl.uint32) + tl.load(words + 15)
    w8, w9, w10, w11, w12, w13, w14 = zero + PADDING, zero, zero, zero, zero, zero, zero
    w15 = zero + HEADER_BITS
    first = a
    for turn in tl.static_range(64):
        choice, majority = g ^ (e & (f ^ g)), (a & b) | (c & (a | b))
        one = (
            h
            + (_rotate_right(e, 6) ^ _rotate_right(e, 11) ^ _rotate_right(e, 25))
            + choice
            + w0
            + CONSTANTS[turn]
        )
        two = (_rotate_right(a, 2) ^ _rotate_right(a, 13) ^ _rotate_right(a, 22)) + majority
        a, b, c, d, e, f, g, h = one + two, a, b, c, d + one, e, f, g
        small = _rotate_right(w1, 7) ^ _rotate_right(w1, 18) ^ (w1 >> 3)
        large = _rotate_right(w14, 17) ^ _rotate_right(w14, 19) ^ (w14 >> 10)
        following = w0 + small + w9 + large
        w0, w1, w2, w3, w4, w5, w6, w7 = w1, w2, w3, w4, w5, w6, w7, w8
        w8, w9, w10, w11, w12, w13, w14, w15 = w9, w10, w11, w12, w13, w14, w15, following
    fits = (a + first <= tl.load(words + 16)) & (numbers < count)
    lowest = tl.min(tl.where(fits, numbers, NOTHING), axis=0)
    if lowest < NOTHING:
        tl.atomic_min(found, lowest)
