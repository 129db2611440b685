"""Proof-of-work arithmetic: targets, their compact form (*bits*), and the work that a block represents.

:mod:`.retarget` computes the target that a header must have, and :mod:`.validation` enforces it.

Source: Bitcoin's compact form (`arith_uint256::SetCompact`), restricted to one encoding per target.
"""

from functools import lru_cache
from typing import Final

from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.base.hashing import HASH_BYTES

MAX_TARGET: Final = 2**256 - 1
"""The largest possible target, since hashes are 256-bit numbers."""

_BITS_MAX: Final = 2**32 - 1
_MANTISSA_MASK: Final = 0x007FFFFF
_MANTISSA_SIGN: Final = 0x00800000
_MANTISSA_BITS: Final = 24


@lru_cache(maxsize=64)  # each header's bits are expanded several times
def bits_to_target(bits: int, *, pow_limit: int = MAX_TARGET) -> int:
    """Expand compact `bits` (8-bit exponent, sign bit, 23-bit mantissa) to mantissa · 256^(exponent - 3).

    Raises:
        DecodeError: the target is negative, zero, wider than 256 bits, or not in the canonical form that
            `target_to_bits` returns.
        RuleViolation: bad-diffbits, if the target is above `pow_limit`.
    """
    if not 0 <= bits <= _BITS_MAX:
        raise DecodeError("bits", expected="an unsigned 32-bit number", got=bits)
    exponent, mantissa = bits >> 24, bits & _MANTISSA_MASK
    if bits & _MANTISSA_SIGN:
        raise DecodeError("bits", expected="a positive target", got=f"0x{bits:08x} (sign bit set)")
    target = mantissa << 8 * exponent >> _MANTISSA_BITS
    if not 1 <= target.bit_length() <= 8 * HASH_BYTES:
        raise DecodeError("bits", expected="a target of 1 to 256 bits", got=f"0x{bits:08x}")
    if target_to_bits(target) != bits:
        raise DecodeError("bits", expected=f"canonical 0x{target_to_bits(target):08x}", got=f"0x{bits:08x}")
    if target > pow_limit:
        raise RuleViolation(
            "bad-diffbits", expected=f"a target of at most 0x{pow_limit:064x}", got=f"0x{target:064x}"
        )
    return target


def target_to_bits(target: int) -> int:
    """Return the compact form of a target, rounded down to at most 23 significant bits.

    Raises ValueError unless the target is between 1 and 2^256 - 1.
    """
    if not 0 < target <= MAX_TARGET:
        raise ValueError(f"target: expected 1 to 2^256 - 1, got {target}")
    # Allow for one extra bit, because the mantissa's highest bit is the sign.
    exponent = target.bit_length() // 8 + 1
    mantissa = target << _MANTISSA_BITS >> 8 * exponent
    return exponent << 24 | mantissa


def meets_target(block_hash: bytes, bits: int) -> bool:
    """Return whether the 32-byte hash, as a big-endian number, is strictly below the target of `bits`.

    Raises ValueError if the hash is not 32 bytes, and the errors of `bits_to_target`.
    """
    if len(block_hash) != HASH_BYTES:
        raise ValueError(f"block hash: expected {HASH_BYTES} bytes, got {len(block_hash)}")
    return int.from_bytes(block_hash, "big") < bits_to_target(bits)


def block_work(bits: int) -> int:
    """Return the expected number of hashes needed to meet a target, 2^256 // target. Chainwork is the sum of these."""
    return (MAX_TARGET + 1) // bits_to_target(bits)
