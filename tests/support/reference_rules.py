"""The page docs/protocol.md a second time: hashes, signatures, trees and work.

Written from the page alone, and sharing no code with the project; `reference` has the rules of a chain.
"""

import hashlib
import struct
from collections.abc import Mapping, Sequence
from functools import cache, lru_cache

from nacl.bindings import crypto_sign_open
from nacl.exceptions import BadSignatureError

ZERO = bytes(32)
FOREVER = 2**64 - 1


class Rejected(Exception):
    """A rule is broken; `code` is its name on the page."""

    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


class Malformed(Rejected):
    """Something does not decode."""

    def __init__(self) -> None:
        super().__init__("decode-error")


def require(holds: object, code: str) -> None:
    if not holds:
        raise Rejected(code)


# Hashing


def sha(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def tagged(tag: str, *parts: bytes) -> bytes:
    return sha(bytes([len(tag)]) + tag.encode("ascii") + b"".join(parts))


def u64(value: int) -> bytes:
    return value.to_bytes(8, "big")


def u32(value: int) -> bytes:
    return value.to_bytes(4, "big")


def pixel_hash(width: int, height: int, rgb: bytes) -> bytes:
    return tagged("facechain/pixels/v1", u32(width), u32(height), rgb)


def seed_commitment(seed: bytes) -> bytes:
    return tagged("facechain/seed/v1", seed)


def latent(seed: bytes, index: int, dimension: int) -> list[int]:
    """The integer values of the vector; z_k is value k / 65536."""
    stream = hashlib.shake_256(b"facechain/latent/v1" + seed + u32(index)).digest(24 * dimension)
    words = struct.unpack(f">{12 * dimension}H", stream)
    return [sum(words[12 * k : 12 * k + 12]) - 393210 for k in range(dimension)]


# Signatures

P = 2**255 - 19
L = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, P - 2, P) % P
# The 14 encodings by their first 31 bytes and the last without its highest bit.
_SMALL = (
    "00" * 31 + "00",
    "01" + "00" * 31,
    "ec" + "ff" * 30 + "7f",
    "ed" + "ff" * 30 + "7f",
    "ee" + "ff" * 30 + "7f",
)
_EIGHT = (
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
)
SMALL_ORDER = {
    raw[:31] + bytes([raw[31] | sign]) for raw in map(bytes.fromhex, _SMALL + _EIGHT) for sign in (0, 0x80)
}


def canonical_point(point: bytes) -> bool:
    """Rules 1 to 3 for A or R."""
    if len(point) != 32 or point in SMALL_ORDER:
        return False
    y = int.from_bytes(point, "little") & (2**255 - 1)
    # x = 0 belongs to y = 1 and y = p - 1 only, which are of small order.
    return y < P


@cache
def valid_key(key: bytes) -> bool:
    if not canonical_point(key):
        return False
    y = int.from_bytes(key, "little") & (2**255 - 1)
    square = (y * y - 1) * pow(D * y * y + 1, P - 2, P) % P
    return square == 0 or pow(square, (P - 1) // 2, P) == 1


@cache
def prime_order(key: bytes) -> bool:
    """[L]A is the neutral point, in projective coordinates."""
    if not valid_key(key):
        return False
    y = int.from_bytes(key, "little") & (2**255 - 1)
    square = (y * y - 1) * pow(D * y * y + 1, P - 2, P) % P
    x = pow(square, (P + 3) // 8, P)
    if (x * x - square) % P:
        x = x * pow(2, (P - 1) // 4, P) % P
    # The sign of x does not change the order.
    total, double, factor = (0, 1, 1), (x, y, 1), L
    while factor:
        total = _added(total, double) if factor & 1 else total
        double, factor = _added(double, double), factor >> 1
    return total[0] == 0 and total[1] == total[2]


def _added(one: tuple[int, int, int], other: tuple[int, int, int]) -> tuple[int, int, int]:
    """The sum of two points. (x, y, z) stands for (x / z, y / z), which saves the divisions."""
    (x1, y1, z1), (x2, y2, z2) = one, other
    z, product = z1 * z2 % P, D * x1 * x2 * y1 * y2 % P
    plus, minus = z * z + product, z * z - product
    return z * (x1 * y2 + x2 * y1) * minus % P, z * (y1 * y2 + x1 * x2) * plus % P, plus * minus % P


@lru_cache(maxsize=1_024)
def verify(key: bytes, signature: bytes, message: bytes) -> bool:
    if len(signature) != 64 or not canonical_point(key) or not canonical_point(signature[:32]):
        return False
    if int.from_bytes(signature[32:], "little") >= L or not valid_key(key):
        return False
    try:
        crypto_sign_open(signature + message, key)
    except BadSignatureError:
        return False
    return True


def to_sign(purpose: str, network: bytes, *parts: bytes) -> bytes:
    return f"facechain/{purpose}/v1".encode("ascii") + network + b"".join(parts)


# Trees


def node(left: bytes, right: bytes) -> bytes:
    return sha(b"\x01" + left + right)


def merkle(leaves: Sequence[bytes]) -> bytes:
    """The Merkle root over the leaves' data."""
    if not leaves:
        return sha(b"")
    if len(leaves) == 1:
        return sha(b"\x00" + leaves[0])
    split = 1 << ((len(leaves) - 1).bit_length() - 1)
    return node(merkle(leaves[:split]), merkle(leaves[split:]))


class History:
    """The growing Merkle tree: the roots of the perfect subtrees, largest first."""

    def __init__(self, peaks: tuple[tuple[int, bytes], ...] = ()) -> None:
        self.peaks = peaks

    def append(self, data: bytes) -> History:
        peaks, level, top = list(self.peaks), 0, sha(b"\x00" + data)
        while peaks and peaks[-1][0] == level:
            top, level = node(peaks.pop()[1], top), level + 1
        return History((*peaks, (level, top)))

    def root(self) -> bytes:
        if not self.peaks:
            return sha(b"")
        root = self.peaks[-1][1]
        for _, peak in reversed(self.peaks[:-1]):
            root = node(peak, root)
        return root


def sparse_root(entries: Mapping[bytes, bytes]) -> bytes:
    """The root over (32-byte path, value)."""

    def subtree(some: list[tuple[bytes, bytes]], depth: int) -> bytes:
        if not some:
            return ZERO
        if len(some) == 1:
            return sha(b"\x00" + some[0][0] + sha(some[0][1]))
        sides: tuple[list[tuple[bytes, bytes]], list[tuple[bytes, bytes]]] = ([], [])
        for item in some:
            sides[item[0][depth // 8] >> (7 - depth % 8) & 1].append(item)
        return node(subtree(sides[0], depth + 1), subtree(sides[1], depth + 1))

    return subtree(list(entries.items()), 0)


# Work and retarget


def to_bits(target: int) -> int:
    size = (target.bit_length() + 7) // 8
    mantissa = target << 8 * (3 - size) if size < 3 else target >> 8 * (size - 3)
    if mantissa & 0x800000:
        mantissa, size = mantissa >> 8, size + 1
    return size << 24 | mantissa


def to_target(bits: int) -> int:
    exponent, mantissa = bits >> 24, bits & 0x7FFFFF
    target = mantissa << 8 * (exponent - 3) if exponent >= 3 else mantissa >> 8 * (3 - exponent)
    if bits & 0x800000 or not 0 < target < 2**256 or to_bits(target) != bits:
        raise Malformed
    return target


def work(bits: int) -> int:
    return 2**256 // to_target(bits)


def asert(*, anchor: int, spacing: int, half_life: int, elapsed: int, blocks: int, limit: int) -> int:
    """The bits after the block that is `elapsed` after the anchor's parent and `blocks` past the anchor."""
    ahead = (elapsed - spacing * (blocks + 1)) * 65536
    x = abs(ahead) // half_life * (1 if ahead >= 0 else -1)
    shifts, fraction = divmod(x, 65536)
    cubic = 195766423245049 * fraction + 971821376 * fraction**2 + 5127 * fraction**3
    target = to_target(anchor) * (65536 + (cubic + 2**47 >> 48))
    # From 272 on it is above every limit; a header's time is any u64.
    target = target << min(shifts, 272) - 16 if shifts >= 16 else target >> 16 - shifts
    return to_bits(min(max(target, 1), to_target(limit)))
