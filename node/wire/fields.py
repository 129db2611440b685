"""The field types of wire messages. Each one defines how a value is encoded, validated and limited in size.

A message class annotates its fields with them, as in `Annotated[int, Uint(64)]`, and `codec` reads the
annotations. Values are validated both when decoding and when encoding, and an invalid one raises DecodeError.
"""

import dataclasses
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, Any, ClassVar, Protocol, get_type_hints

from facechain.consensus.base.encoding import (
    as_array,
    as_bool,
    as_bytes,
    as_list,
    as_text,
    as_uint,
    split_fixed,
)
from facechain.consensus.base.errors import DecodeError

from .limits import HASH_BYTES

_LENGTH_BYTES = 5
"""Maximum number of bytes that MessagePack puts before a byte string, text or array to give its type and length."""


class FieldType(Protocol):
    """The interface of a message field's type. `put` converts a value for encoding, and `take` reverses it."""

    @property
    def max_bytes(self) -> int:
        """Largest possible size of the encoded field."""

    @property
    def max_items(self) -> int:
        """Maximum number of elements in any array within the field."""

    @property
    def depth(self) -> int:
        """Number of nested array levels in the encoded field."""

    def put(self, value: Any) -> object:
        """Convert `value` to the plain form that MessagePack encodes."""

    def take(self, value: object, name: str) -> Any:
        """Convert a decoded MessagePack value to the field's type. Raises DecodeError if it is invalid."""


class _Scalar:
    """Base class for the types of peer message fields that are encoded as a single value, not as an array.

    By default, a field's value is passed to MessagePack unchanged.
    """

    __slots__ = ()

    max_items: ClassVar[int] = 0
    depth: ClassVar[int] = 0

    def put(self, value: Any) -> object:
        return value


@dataclass(frozen=True, slots=True)
class Uint(_Scalar):
    """The type of a peer message field that holds an unsigned integer of `bits` bits."""

    bits: int

    @property
    def max_bytes(self) -> int:
        return 1 + self.bits // 8

    def take(self, value: object, name: str) -> int:
        return as_uint(value, name, self.bits)


@dataclass(frozen=True, slots=True)
class _Sized(_Scalar):
    """Base class for the types of peer message fields that hold one string of up to `size` bytes."""

    size: int

    @property
    def max_bytes(self) -> int:
        return _prefix(self.size) + self.size


@dataclass(frozen=True, slots=True)
class Fixed(_Sized):
    """The type of a peer message field that holds a byte string of exactly `size` bytes."""

    def take(self, value: object, name: str) -> bytes:
        return as_bytes(value, name, size=self.size)


@dataclass(frozen=True, slots=True)
class Octets(_Sized):
    """The type of a peer message field that holds a byte string of at most `size` bytes."""

    def take(self, value: object, name: str) -> bytes:
        return as_bytes(value, name, max_size=self.size)


@dataclass(frozen=True, slots=True)
class Packed(_Scalar):
    """The type of a peer message field that holds a tuple of equally long byte strings, such as hashes.

    There are at most `items` of them, with `size` bytes each. They are sent concatenated into one byte
    string.
    """

    size: int
    items: int

    @property
    def max_bytes(self) -> int:
        return _prefix(self.size * self.items) + self.size * self.items

    def put(self, value: tuple[bytes, ...]) -> object:
        if any(len(item) != self.size for item in value):
            sizes = sorted({len(item) for item in value})
            raise DecodeError("packed items", expected=f"{self.size} bytes each", got=f"{sizes} bytes")
        return b"".join(value)

    def take(self, value: object, name: str) -> tuple[bytes, ...]:
        return split_fixed(as_bytes(value, name), name, size=self.size, max_items=self.items)


@dataclass(frozen=True, slots=True)
class Blobs:
    """The type of a peer message field that holds a tuple of byte strings of varying length, such as statements.

    There are at most `items` of them, with 1 to `size` bytes each. They are sent as a MessagePack array.
    """

    size: int
    items: int

    depth: ClassVar[int] = 1

    @property
    def max_items(self) -> int:
        return self.items

    @property
    def max_bytes(self) -> int:
        return _LENGTH_BYTES + self.items * (_LENGTH_BYTES + self.size)

    def put(self, value: tuple[bytes, ...]) -> object:
        return value

    def take(self, value: object, name: str) -> tuple[bytes, ...]:
        blobs = as_list(value, name, max_items=self.items)
        return tuple(self._blob(blob, name) for blob in blobs)

    def _blob(self, value: object, name: str) -> bytes:
        blob = as_bytes(value, name, max_size=self.size)
        if not blob:
            raise DecodeError(name, expected="no empty item", got="an empty item")
        return blob


@dataclass(frozen=True, slots=True)
class Text(_Sized):
    """The type of a peer message field that holds printable text of at most `size` bytes in UTF-8."""

    def take(self, value: object, name: str) -> str:
        return as_text(value, name, max_bytes=self.size)


@dataclass(frozen=True, slots=True)
class Flag(_Scalar):
    """The type of a wire message field whose value is a boolean."""

    max_bytes: ClassVar[int] = 1

    def take(self, value: object, name: str) -> bool:
        return as_bool(value, name)


@dataclass(frozen=True, slots=True)
class Choice(_Scalar):
    """The type of a peer message field that holds one member of the enumeration `values`.

    The members' numbers must be below 128, so that each is encoded as one byte.
    """

    values: type[IntEnum]

    max_bytes: ClassVar[int] = 1

    def put(self, value: IntEnum) -> object:
        return int(value)

    def take(self, value: object, name: str) -> IntEnum:
        number = as_uint(value, name, 7)
        try:
            return self.values(number)
        except ValueError:
            known = ", ".join(str(int(choice)) for choice in self.values)
            raise DecodeError(name, expected=f"one of {known}", got=str(number)) from None


@dataclass(frozen=True, slots=True)
class RowsField:
    """The type of a peer message field that holds a tuple of small records, such as node addresses.

    There are at most `items` of them, each an instance of the dataclass `row`. Each is sent as an array of
    its fields.
    """

    row: type[Any]
    items: int

    depth: ClassVar[int] = 2

    @property
    def max_items(self) -> int:
        return self.items

    @property
    def max_bytes(self) -> int:
        return _LENGTH_BYTES + self.items * array_bytes(self.row)

    def put(self, value: tuple[Any, ...]) -> object:
        return [put_fields(row) for row in value]

    def take(self, value: object, name: str) -> tuple[Any, ...]:
        rows = as_list(value, name, max_items=self.items)
        return tuple(take_fields(self.row, row, name) for row in rows)


U16 = Annotated[int, Uint(16)]
U32 = Annotated[int, Uint(32)]
U64 = Annotated[int, Uint(64)]
Hash = Annotated[bytes, Fixed(HASH_BYTES)]

_FIELDS: dict[type[Any], tuple[tuple[str, FieldType], ...]] = {}


def fields_of(cls: type[Any]) -> tuple[tuple[str, FieldType], ...]:
    """Return the name and wire type of each field of a message dataclass, in the order in which they are sent.

    The wire type is read from the field's annotation, as in `Annotated[int, Uint(64)]`.
    """
    if cls not in _FIELDS:
        hints = get_type_hints(cls, include_extras=True)
        _FIELDS[cls] = tuple(
            (field.name, hints[field.name].__metadata__[0]) for field in dataclasses.fields(cls)
        )
    return _FIELDS[cls]


def array_bytes(cls: type[Any]) -> int:
    """Return the largest number of bytes that the fields of the message dataclass `cls` can take when encoded."""
    return 1 + sum(field.max_bytes for _, field in fields_of(cls))


def put_fields(value: Any) -> list[object]:
    """Convert a message dataclass to a list of its field values, ready to be encoded as MessagePack.

    Raises DecodeError if a field has a value that the receiving peer would reject.
    """
    items: list[object] = []
    for name, field in fields_of(type(value)):
        item = field.put(getattr(value, name))
        # Never send what our own decoder would reject: the peer would count it as misbehaviour.
        field.take(list(item) if isinstance(item, tuple) else item, name)
        items.append(item)
    return items


def take_fields(cls: type[Any], value: object, name: str) -> Any:
    """Build an instance of the message dataclass `cls` from `value`, the decoded MessagePack array of its fields.

    Raises DecodeError if a field is invalid. `name` identifies the message in that error.
    """
    fields = fields_of(cls)
    items = as_array(value, name, len(fields))
    return cls(
        **{
            field_name: field.take(item, f"{name}.{field_name}")
            for (field_name, field), item in zip(fields, items, strict=True)
        }
    )


def _prefix(size: int) -> int:
    """Return the size of MessagePack's length prefix for a byte string of `size` bytes.

    It is also an upper bound for text, whose prefix is one byte shorter below 32 bytes.
    """
    if size < 1 << 8:
        return 2
    return 3 if size < 1 << 16 else _LENGTH_BYTES
