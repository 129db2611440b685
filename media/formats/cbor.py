"""Decodes CBOR (RFC 8949) from untrusted files with cbor2, within safe limits.

Tags are ignored, so no input can make the decoder compile a regular expression, divide huge numbers or build
a cyclic value. Memory grows with the size of the input, which the caller limits.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from facechain.consensus.base.errors import DecodeError

DEPTH_MAX: Final = 32
ANY_KEYS_BYTES_MAX: Final = 2**14
"""In CBOR input longer than this many bytes, map keys must be text or byte strings.

An attacker could choose keys of other types so that their hashes collide, which makes decoding very slow.
"""


class _IgnoredTags(dict[int, Callable[[Any, bool], Any]]):
    """A table of cbor2 tag decoders in which every tag just returns the item that it wraps."""

    def __missing__(self, tag: int) -> Callable[[Any, bool], Any]:
        return lambda item, _is_immutable: item


def read_cbor(data: bytes) -> Any:
    """Decode the first CBOR item, dropping map keys that are not text. Raise DecodeError if it is malformed."""
    return _decode(data, lambda found, _: {key: item for key, item in found.items() if isinstance(key, str)})


def read_cose(data: bytes) -> Any:
    """Decode a signature in COSE, the CBOR-based signature format that C2PA uses.

    Unlike `read_cbor`, this keeps integer map keys, which COSE needs.
    """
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
