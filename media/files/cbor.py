"""CBOR from untrusted files, decoded with cbor2.

Owns the limits. Tags are ignored, so no input makes the decoder compile a pattern, divide huge numbers or build a value
that contains itself. Memory grows with the size of the input, which the caller limits.

Source: RFC 8949.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from ...consensus.base.errors import DecodeError

DEPTH_MAX: Final = 32
ANY_KEYS_BYTES_MAX: Final = 2**14
"""Longer input may have only text and bytes as keys: others can be chosen so that their hashes collide."""

SIMPLE: Final = {20: False, 21: True}
"""CBOR's simple values for false and true."""


class _IgnoredTags(dict[int, Callable[[Any, bool], Any]]):
    """Answers cbor2's search for the decoder of any tag with one that returns the tagged item."""

    def __missing__(self, tag: int) -> Callable[[Any, bool], Any]:
        return lambda item, _is_immutable: item


def read_cbor(data: bytes) -> Any:
    """Return the first item of some bytes; maps keep only their text keys. DecodeError when there is no item."""
    return _decode(data, lambda found, _: {key: item for key, item in found.items() if isinstance(key, str)})


def read_cose(data: bytes) -> Any:
    """Return the same with every key of a map, since COSE numbers its headers."""
    return _decode(data, None)


def _decode(data: bytes, on_map: Callable[[Mapping[Any, Any], bool], Any] | None) -> Any:
    import cbor2

    try:
        return cbor2.loads(
            data,
            object_hook=on_map,
            semantic_decoders=_IgnoredTags(),
            str_errors="replace",
            max_depth=DEPTH_MAX,
            strict_hashable_types=len(data) > ANY_KEYS_BYTES_MAX,
        )
    except cbor2.CBORDecodeError as error:
        raise DecodeError("CBOR", expected="a well-formed item", got=str(error)) from error
