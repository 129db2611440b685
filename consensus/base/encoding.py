"""Canonical MessagePack, the encoding of every variable-size structure in the protocol.

Only a subset is allowed: nil, booleans, unsigned integers, byte strings, UTF-8 text and arrays, each in its
shortest form. Maps, floats, extension types, negative integers and trailing bytes are rejected, so every
value has exactly one encoding. The ``as_*`` functions check the type and size of a decoded field and raise
DecodeError.

Hashes and signatures cover bytes, which is why a value must not have two encodings. Structures are arrays by
position, since maps would be larger and need a rule for the order of keys. Decoders do not skip unknown
fields, so a new field needs a new version of the encoding.

Source: MessagePack specification; ``docs/protocol.md``, section "Encoding".
"""

import msgpack

from .errors import DecodeError

MAX_ITEMS_DEFAULT = 64
"""Default limit on the number of elements in one decoded array."""

MAX_DEPTH = 6
"""Deepest allowed nesting of arrays. The deepest structure in the protocol needs four levels."""

VALUES_PER_ITEM = 16
"""Limits the memory that decoding one MessagePack value can use.

All arrays in the value together may have this many times the elements allowed in a single array. The limit is
needed because an empty array is one byte on the wire but 64 bytes in memory.
"""

_FORBIDDEN_RANGES = ((0x00, 0x1F), (0x7F, 0x9F), (0x2028, 0x202E), (0x2066, 0x2069))
_FORBIDDEN_IN_TEXT = frozenset(
    chr(code) for first, last in _FORBIDDEN_RANGES for code in range(first, last + 1)
)
"""Characters banned from text fields: C0, DEL, C1, line and paragraph separators, and bidirectional controls.

The list is fixed because a Unicode property such as ``str.isprintable`` depends on the Python version.
"""

PACK_BUFFER_BYTES = 1_024
"""Initial buffer size for encoding. Allocating msgpack's default of 1 MiB costs more than encoding a small value."""

QUICK_BYTES_MAX = 8_192
"""Inputs up to this size are first decoded with the fast msgpack library, before the slower strict decoder.

The library allocates memory for the claimed length of each array up front, which an attacker could abuse with
a larger input.
"""

U8, U16, U32, U64 = 8, 16, 32, 64
"""Widths in bits of the unsigned integers of the protocol."""

type Value = bool | int | bytes | str | list[Value] | None


def pack(value: object) -> bytes:
    """Encode nested tuples or lists of plain values as canonical MessagePack."""
    packed: bytes = msgpack.packb(value, use_bin_type=True, buf_size=PACK_BUFFER_BYTES)
    return packed


def packed_bytes_size(size: int) -> int:
    """Return the encoded size of a byte string of `size` bytes, including its MessagePack prefix."""
    if size < 1 << 8:
        return 2 + size
    return 3 + size if size < 1 << 16 else 5 + size


def unpack(
    data: bytes, *, max_bytes: int, max_items: int = MAX_ITEMS_DEFAULT, max_depth: int = MAX_DEPTH
) -> Value:
    """Decode one canonical value that fills ``data`` exactly.

    ``max_bytes`` limits the input before parsing, ``max_depth`` the nesting, and ``max_items`` each array.
    All arrays together are limited to ``VALUES_PER_ITEM * max_items`` elements. A claimed length is checked
    against the remaining bytes before allocation, so hostile input uses only a small multiple of its own
    size.

    Raises:
        DecodeError: the data is too long, malformed, truncated, of a forbidden type, or not in the shortest
            form.
    """
    if len(data) > max_bytes:
        raise DecodeError("structure", expected=f"at most {max_bytes} bytes", got=f"{len(data)} bytes")
    if max_items <= MAX_ITEMS_DEFAULT and len(data) <= QUICK_BYTES_MAX:
        quick = _unpack_quickly(data, max_items, max_depth)
        if quick is not None:
            return quick
    reader = _StrictDecoder(data, max_items)
    value = reader.value(max_depth)
    if reader.position != len(data):
        raise DecodeError(
            "structure", expected=f"{reader.position} bytes", got=f"{len(data) - reader.position} more bytes"
        )
    return value


_PLAIN = frozenset((int, bytes, bool, str, type(None)))


def _unpack_quickly(data: bytes, max_items: int, max_depth: int) -> Value:
    """Try to decode a small input with the msgpack library, which is faster than this module's own decoder.

    Return None if the input may be invalid, and the caller then uses `_StrictDecoder`. The result is encoded
    again to check that the input was canonical: the library always writes the shortest form, so the bytes
    must be the same.
    """
    try:
        value: Value = msgpack.unpackb(data, max_array_len=max_items, max_map_len=0, max_ext_len=0)
        if not _is_plain(value, max_items, max_depth) or pack(value) != data:
            return None
    except ValueError, OverflowError:
        return None
    return value


def _is_plain(value: Value, max_items: int, max_depth: int) -> bool:
    """Return whether a decoded value uses only the allowed types and is within the depth and size limits."""
    level, left, depth = [value], VALUES_PER_ITEM * max_items, max_depth
    while level:
        inner: list[Value] = []
        for item in level:
            if isinstance(item, list):
                if not depth:
                    return False
                inner += item
            elif type(item) not in _PLAIN or (type(item) is int and item < 0):
                return False
        left -= len(inner)
        if left < 0:
            return False
        level, depth = inner, depth - 1
    return True


_CONSTANTS: dict[int, bool | None] = {0xC0: None, 0xC2: False, 0xC3: True}
_FIX_ARRAY, _FIX_TEXT, _FIX_TEXT_END = 0x90, 0xA0, 0xC0
_FIX_UINT_END = 0x80

# Type byte -> (size of the number that follows, smallest number for which this is the shortest form).
_UINTS = {0xCC: (1, 0x80), 0xCD: (2, 1 << 8), 0xCE: (4, 1 << 16), 0xCF: (8, 1 << 32)}
_BINARIES = {0xC4: (1, 0), 0xC5: (2, 1 << 8), 0xC6: (4, 1 << 16)}
_TEXTS = {0xD9: (1, 32), 0xDA: (2, 1 << 8), 0xDB: (4, 1 << 16)}
_ARRAYS = {0xDC: (2, 16), 0xDD: (4, 1 << 16)}


class _StrictDecoder:
    """A strict MessagePack decoder that accepts only the shortest encoding of each value."""

    __slots__ = ("data", "max_items", "position", "values_left")

    def __init__(self, data: bytes, max_items: int) -> None:
        self.data = data
        self.max_items = max_items
        self.values_left = VALUES_PER_ITEM * max_items
        self.position = 0

    def value(self, depth: int) -> Value:
        """Read one value with at most ``depth`` levels of arrays."""
        first = self._take(1)[0]
        if first < _FIX_UINT_END:
            return first
        if first in _BINARIES:
            return self._take(self._number(*_BINARIES[first]))
        if first in _UINTS:
            return self._number(*_UINTS[first])
        if _FIX_ARRAY <= first < _FIX_TEXT:
            return self._array(first - _FIX_ARRAY, depth)
        if first in _ARRAYS:
            return self._array(self._number(*_ARRAYS[first]), depth)
        if _FIX_TEXT <= first < _FIX_TEXT_END:
            return self._text(first - _FIX_TEXT)
        if first in _TEXTS:
            return self._text(self._number(*_TEXTS[first]))
        if first in _CONSTANTS:
            return _CONSTANTS[first]
        raise DecodeError("structure", expected="nil, bool, uint, bin, str or array", got=f"0x{first:02x}")

    def _take(self, size: int) -> bytes:
        start = self.position
        if size > len(self.data) - start:
            raise DecodeError(
                "structure", expected=f"{size} more bytes", got=f"{len(self.data) - start} bytes"
            )
        self.position = start + size
        return self.data[start : self.position]

    def _number(self, size: int, least: int) -> int:
        number = int.from_bytes(self._take(size), "big")
        if number < least:
            raise DecodeError(
                "structure", expected="the shortest encoding", got=f"{number} written in {size} bytes"
            )
        return number

    def _text(self, size: int) -> str:
        try:
            return self._take(size).decode("utf-8")
        except UnicodeDecodeError as error:
            raise DecodeError("structure", expected="UTF-8 text", got=error.reason) from None

    def _array(self, count: int, depth: int) -> list[Value]:
        left = len(self.data) - self.position
        if depth == 0:
            raise DecodeError("structure", expected="fewer nested arrays", got="deeper nesting")
        most = min(self.max_items, self.values_left, left)
        if count > most:
            raise DecodeError("structure", expected=f"an array of at most {most}", got=str(count))
        self.values_left -= count
        return [self.value(depth - 1) for _ in range(count)]


def as_array(value: object, name: str, size: int) -> list[Value]:
    """Return `value` if it is an array of exactly `size` elements, or raise DecodeError for the field `name`."""
    if not isinstance(value, list):
        raise DecodeError(name, expected=f"an array of {size}", got=_kind(value))
    if len(value) != size:
        raise DecodeError(name, expected=f"{size} fields", got=f"{len(value)} fields")
    return value


def as_list(value: object, name: str, *, max_items: int, min_items: int = 0) -> list[Value]:
    """Return `value` if it is an array of `min_items` to `max_items` elements, or raise DecodeError for field `name`."""
    if not isinstance(value, list):
        raise DecodeError(name, expected="an array", got=_kind(value))
    if not min_items <= len(value) <= max_items:
        raise DecodeError(name, expected=f"{min_items} to {max_items} items", got=f"{len(value)} items")
    return value


def as_uint(value: object, name: str, bits: int = U64) -> int:
    """Return `value` if it is an unsigned integer below 2**bits, and not a boolean.

    Raises DecodeError for the field `name` if it is anything else.
    """
    if not isinstance(value, int) or isinstance(value, bool):
        raise DecodeError(name, expected=f"an unsigned {bits}-bit integer", got=_kind(value))
    if not 0 <= value < 1 << bits:
        raise DecodeError(name, expected=f"an unsigned {bits}-bit integer", got=str(value))
    return value


def as_bool(value: object, name: str) -> bool:
    """Return `value` if it is a boolean, or raise DecodeError for the field `name`."""
    if not isinstance(value, bool):
        raise DecodeError(name, expected="a boolean", got=_kind(value))
    return value


def as_bytes(value: object, name: str, *, size: int | None = None, max_size: int | None = None) -> bytes:
    """Return `value` if it is a byte string of an allowed length, or raise DecodeError for the field `name`.

    `size` is the exact length required, and `max_size` the maximum length.
    """
    if not isinstance(value, bytes):
        raise DecodeError(name, expected="a byte string", got=_kind(value))
    if size is not None and len(value) != size:
        raise DecodeError(name, expected=f"{size} bytes", got=f"{len(value)} bytes")
    if max_size is not None and len(value) > max_size:
        raise DecodeError(name, expected=f"at most {max_size} bytes", got=f"{len(value)} bytes")
    return value


def as_text(value: object, name: str, *, max_bytes: int) -> str:
    """Return `value` if it is text of at most `max_bytes` UTF-8 bytes without control characters.

    Raises DecodeError for the field `name` if it is anything else.
    """
    if not isinstance(value, str):
        raise DecodeError(name, expected="text", got=_kind(value))
    size = len(value.encode())
    if size > max_bytes:
        raise DecodeError(name, expected=f"at most {max_bytes} bytes of text", got=f"{size} bytes")
    if not _FORBIDDEN_IN_TEXT.isdisjoint(value):
        raise DecodeError(name, expected="text without control characters", got=ascii(value)[:80])
    return value


def split_fixed(packed: bytes, name: str, *, size: int, max_items: int) -> tuple[bytes, ...]:
    """Split concatenated items of ``size`` bytes each. Raises DecodeError for a partial item or too many."""
    if len(packed) % size:
        raise DecodeError(name, expected=f"a multiple of {size} bytes", got=f"{len(packed)} bytes")
    if len(packed) > size * max_items:
        raise DecodeError(name, expected=f"at most {max_items} items", got=f"{len(packed) // size} items")
    return tuple(packed[start : start + size] for start in range(0, len(packed), size))


def _kind(value: object) -> str:
    return "nil" if value is None else type(value).__name__
