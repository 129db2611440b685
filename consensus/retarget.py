"""Difficulty adjustment: computes the proof-of-work target that the next header must have.

A network uses either Bitcoin Cash's ASERT algorithm, in integer arithmetic, or a fixed number of leading zero
hex digits. This module has only the two formulas. :func:`.validation.next_bits` chooses one, and supplies the
reference block (anchor) from which ASERT measures the chain's progress.

The anchor is block 1 and not the genesis, because days can pass before the first node starts, and the target
would stay at its limit until the chain had caught up. Without any blocks, the target would also drift towards
that limit. An idle network therefore mines empty *heartbeat* blocks, which are valid from nine tenths of the
block interval on by default, so that an idle miner works for at most a tenth of the time.

Source: "ASERT Difficulty Adjustment Algorithm (aserti3-2d)", Bitcoin Cash upgrade specification 2020-11-15.
"""

from typing import Final

from .proof_of_work import bits_to_target, target_to_bits

RADIX_BITS: Final = 16
"""Fractional bits of the fixed-point exponent in the ASERT formula."""

MAX_HEX_DIGITS: Final = 64
"""Number of hex digits in a block hash, and so the most leading zeros that a fixed difficulty can require."""

_HASH_BITS: Final = 256
_RADIX: Final = 1 << RADIX_BITS

# 2^x ≈ 1 + 0.695502049712533 x + 0.2262697964 x² + 0.0782318 x³ for 0 <= x < 1, within 0.013 %.
_CUBIC_1: Final = 195766423245049
_CUBIC_2: Final = 971821376
_CUBIC_3: Final = 5127
_CUBIC_SHIFT: Final = 48


def asert_bits(
    *,
    anchor_bits: int,
    spacing_ms: int,
    half_life_ms: int,
    time_delta_ms: int,
    height_delta: int,
    pow_limit_bits: int,
) -> int:
    """Compute the next block's proof-of-work target, in compact form, with Bitcoin Cash's ASERT algorithm.

    ASERT compares the chain's progress since a fixed reference block, the *anchor*, with the ideal schedule.
    The target doubles for each half-life that the chain is behind, and stays between 1 and the easiest
    allowed target:

        target = anchor target · 2^((time_delta - spacing · (height_delta + 1)) / half_life)

    `time_delta_ms` is the tip's time minus the time of the anchor's parent, and may be negative. If the
    anchor has no mined parent, use the anchor's time minus `spacing_ms`. `height_delta` is the tip's height
    minus the anchor's. Any time unit gives the same result, provided that all three times use it.

    Raises ValueError if the spacing or half-life is not positive, and the errors of `bits_to_target`.
    """
    if spacing_ms <= 0 or half_life_ms <= 0:
        raise ValueError(f"spacing and half-life: expected positive, got {spacing_ms} and {half_life_ms}")
    pow_limit = bits_to_target(pow_limit_bits)
    anchor_target = bits_to_target(anchor_bits, pow_limit=pow_limit)
    ahead = (time_delta_ms - spacing_ms * (height_delta + 1)) * _RADIX
    # The division truncates toward zero as in C; Python's rounds down.
    exponent = ahead // half_life_ms if ahead >= 0 else -(-ahead // half_life_ms)
    shifts, fraction = exponent >> RADIX_BITS, exponent & (_RADIX - 1)
    if shifts >= _HASH_BITS:
        return pow_limit_bits
    factor = _RADIX + (
        (_CUBIC_1 * fraction + _CUBIC_2 * fraction**2 + _CUBIC_3 * fraction**3 + (1 << (_CUBIC_SHIFT - 1)))
        >> _CUBIC_SHIFT
    )
    product = anchor_target * factor
    shift = shifts - RADIX_BITS
    target = product << shift if shift >= 0 else product >> -shift
    if target > pow_limit:
        return pow_limit_bits
    return target_to_bits(max(target, 1))


def fixed_bits(hex_digits: int) -> int:
    """Return the compact target that requires block hashes to start with `hex_digits` zero hex digits.

    The target is 16^(64 - hex_digits), a power of two, so its compact form is exact. Raises ValueError unless
    `hex_digits` is 1 to 64.
    """
    if not 1 <= hex_digits <= MAX_HEX_DIGITS:
        raise ValueError(f"leading zero hex digits: expected 1 to {MAX_HEX_DIGITS}, got {hex_digits}")
    return target_to_bits(1 << (4 * (MAX_HEX_DIGITS - hex_digits)))
