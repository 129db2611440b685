"""Strict Ed25519 verification that gives the same result on every node.

Ed25519 libraries disagree on edge cases, so this module first checks the bytes itself. The signature's scalar
S must be below the group order. The public key A and the signature's point R must be canonically encoded and
not of small order.

The module then uses cofactorless verification (RFC 8032, 5.1.7, with the equation [S]B = R + [k]A) from
libsodium, the fastest library available. There is no fallback to another
library. One that treats mixed-order keys differently would cause a chain split, so a node runs
:func:`check_library` at startup. Signing is in :mod:`.signing`.

Source: RFC 8032; Chalkias, Garillot, Nikolaenko, "Taming the many EdDSAs" (2020).
"""

from functools import lru_cache
from typing import Final

from nacl.bindings import (
    crypto_core_ed25519_is_valid_point,
    crypto_scalarmult_ed25519_noclamp,
    crypto_sign_open,
)
from nacl.exceptions import BadSignatureError

from .errors import ConsensusError, DecodeError

PUBLIC_KEY_BYTES: Final = 32
"""Size of a public key: the encoded point A."""

SIGNATURE_BYTES: Final = 64
"""Size of a signature: the encoded point R, then the scalar S in little-endian order."""

FIELD_PRIME: Final = 2**255 - 19
"""The prime p of the field in which curve coordinates lie."""

GROUP_ORDER: Final = 2**252 + 27742317777372353535851937790883648493
"""The order L of the base point. A signature's scalar S must be below it."""

_CURVE_D: Final = -121665 * pow(121666, -1, FIELD_PRIME) % FIELD_PRIME
_SIGN_BIT: Final = 1 << 255
_Y_OF_ORDER_8: Final = 2707385501144840649318225287225658788936804267575313519463743609750303402022

_POINT_BYTES: Final = 32


def _small_order_encodings() -> frozenset[bytes]:
    """List every 32-byte encoding of the Ed25519 points of small order, so that they can be rejected.

    There are 8 such points. Their y coordinates are 1 (order 1), -1 (order 2), 0 (order 4, two points) and
    ±y8 (order 8, four points). Besides the 8 canonical encodings there are 6 others: those with y = p or y =
    p + 1, and those with x = 0 and the sign bit set.
    """
    ys = (0, 1, FIELD_PRIME - 1, _Y_OF_ORDER_8, FIELD_PRIME - _Y_OF_ORDER_8, FIELD_PRIME, FIELD_PRIME + 1)
    return frozenset((y | sign).to_bytes(_POINT_BYTES, "little") for y in ys for sign in (0, _SIGN_BIT))


SMALL_ORDER_ENCODINGS: Final = _small_order_encodings()
"""Byte strings that are never accepted as an Ed25519 public key, or as the point R of a signature.

They encode curve points of small order, which Ed25519 libraries treat inconsistently.
"""


def _point_problem(encoding: bytes) -> str | None:
    """Return why an encoded point is unacceptable (length, small order or non-canonical), or None if it is fine."""
    if len(encoding) != _POINT_BYTES:
        return f"{len(encoding)} bytes"
    if encoding in SMALL_ORDER_ENCODINGS:
        # The set includes the only two encodings with x = 0 and the sign bit set: y = 1 and y = -1.
        return "a point of small order"
    if int.from_bytes(encoding, "little") % _SIGN_BIT >= FIELD_PRIME:
        return "a coordinate that is not below p"
    return None


@lru_cache(maxsize=256)  # the keys of a genesis file are checked each time that it is read
def _is_on_curve(encoding: bytes) -> bool:
    """Return whether an encoded point is on the Ed25519 curve.

    It is if (y² - 1) / (dy² + 1) is a square modulo p, which Euler's criterion decides.
    """
    y_squared = pow(int.from_bytes(encoding, "little") % _SIGN_BIT, 2, FIELD_PRIME)
    numerator, denominator = y_squared - 1, _CURVE_D * y_squared + 1
    # u/v is a square exactly when u·v is; v is never 0 because -1/d is no square.
    return pow(numerator * denominator, (FIELD_PRIME - 1) // 2, FIELD_PRIME) == 1


def check_public_key(key: bytes) -> None:
    """Raise DecodeError unless `key` is the canonical encoding of a curve point that is not of small order.

    Use this before granting a role to a key. `verify` does not require it.
    """
    problem = _point_problem(key)
    if problem is None and not _is_on_curve(key):
        problem = "no point of the curve"
    if problem is not None:
        raise DecodeError("public key", expected="a canonical Ed25519 point, not of small order", got=problem)


@lru_cache(maxsize=4096)
def has_prime_order(key: bytes) -> bool:
    """Return whether an Ed25519 public key is one whose signatures all libraries verify alike.

    That is the case if it is the canonical encoding of a point in the curve's prime-order subgroup. Keys that
    were generated normally always are.
    """
    if _point_problem(key) is not None or not crypto_core_ed25519_is_valid_point(key):
        return False
    # The libsodium in PyNaCl before 1.6.2 also passes points of order 2L, and PyNaCl can be built against a
    # system's old libsodium. [L]A is neutral exactly when [L - 1]A = -A, which every version computes alike.
    negated = (int.from_bytes(key, "little") ^ _SIGN_BIT).to_bytes(_POINT_BYTES, "little")
    return (
        crypto_scalarmult_ed25519_noclamp((GROUP_ORDER - 1).to_bytes(_POINT_BYTES, "little"), key) == negated
    )


def verify(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Return whether `signature` (64 bytes) is valid for `message` under `public_key` (32 bytes). Never raises.

    Non-canonical encodings and small-order points are always rejected, even if the library would accept them.
    """
    if len(signature) != SIGNATURE_BYTES:
        return False
    if _point_problem(public_key) is not None or _point_problem(signature[:_POINT_BYTES]) is not None:
        return False
    if int.from_bytes(signature[_POINT_BYTES:], "little") >= GROUP_ORDER:
        return False
    try:
        crypto_sign_open(signature + message, public_key)
    except BadSignatureError:
        return False
    return True


class LibraryMismatch(ConsensusError):
    """The installed Ed25519 library accepts or rejects other signatures or keys than the rest of the network."""


_MIXED_KEY: Final = "7300b6da1fe6a8ad4a3fc441e3cd912c4ae13473c2ed925647c41d17d8670016"
_PRIME_KEY: Final = "683cc3d67f342ff68b7ef7b79008b5d3a0c9fe802cc979d6b8f091acc7c76b0c"

_KNOWN_MESSAGE: Final = b"facechain"
_KNOWN_ANSWERS: Final = (
    (
        "a key of mixed order, whose small part cancels out",
        _MIXED_KEY,
        (
            "7c61a1560daa2f213db96805c77499a77d575fe3f05c751389914f48bc1042c2"
            "96ee1f7bba8a3dae5fc5b3b69708400616a144efd4573b884e25cfa466ef0e07"
        ),
        True,
    ),
    (
        "a key of mixed order, whose small part is left over",
        _MIXED_KEY,
        (
            "72e6529f8c273f1fc66688cf15ab63195702c173034b6346c210131b79979127"
            "6ce25fe6edabb36d96984d99df7e26d58c8849f40f117985c461fbd5c88c1905"
        ),
        False,
    ),
    (
        "a nonce of mixed order",
        _PRIME_KEY,
        (
            "607055ca3d4aa8af26961afb12b1e60a75fac88f9c260ff25806631dbb269159"
            "a606216a6b85ed0d9ebd454aeb08a73164c7ba95964c92bea9797d9d27e43803"
        ),
        False,
    ),
    (
        "an ordinary key",
        _PRIME_KEY,
        (
            "3e54c441927f9f0ee5e13e34f0b0404c5043651a8f4b7ef087a1c42262a85d0a"
            "a181af0de711af0e2a2ab45c309777c2f0bb523d5aad96db165f79d98ef4aa0d"
        ),
        True,
    ),
)
"""Test vectors for `check_library`, as (description, public key, signature, whether it must verify)."""

_KNOWN_ORDERS: Final = (
    ("L", _PRIME_KEY),
    ("2L", "85c33c2980cbd009748108486ff74a2c5f36017fd3368629470f6e53383894f3"),
    ("4L", "08154fee6227f5e838e1c5a45aa8b736223e940eb6715aa8dd71af0d984b64e5"),
    ("8L", "7300b6da1fe6a8ad4a3fc441e3cd912c4ae13473c2ed925647c41d17d8670016"),
)
"""Public keys for `check_library`, each with its order. Only the order L is prime."""


def check_library() -> None:
    """Run the Ed25519 library on edge-case signatures and keys whose correct results are known.

    Raises:
        LibraryMismatch: a result differs, so this node could split from the network's chain.
    """
    for what, key, signature, valid in _KNOWN_ANSWERS:
        if verify(bytes.fromhex(key), bytes.fromhex(signature), _KNOWN_MESSAGE) is not valid:
            raise _mismatch(f"a signature with {what}", is_valid=valid)
    for order, key in _KNOWN_ORDERS:
        if has_prime_order.__wrapped__(bytes.fromhex(key)) is not (order == "L"):
            raise _mismatch(f"a key of order {order}", is_valid=order == "L")


def _mismatch(what: str, *, is_valid: bool) -> LibraryMismatch:
    return LibraryMismatch(
        "ed25519-library",
        f"the Ed25519 library wrongly {'rejects' if is_valid else 'accepts'} {what}",
        advice="install an official wheel of PyNaCl, such as version 1.6.2",
    )
