"""Encodes and decodes frames: one type byte, then the message's fields as a canonical MessagePack array.

A received frame is checked in this order: known type, the type's size limit, canonical encoding, field
values. Nothing is parsed until its size is known to be allowed.
"""

from typing import Any, Final, cast

from facechain.consensus.base.encoding import MAX_ITEMS_DEFAULT, pack, unpack
from facechain.consensus.base.errors import DecodeError

from .errors import DisconnectReason, PeerFault
from .fields import fields_of, put_fields, take_fields
from .limits import MAX_DETAIL_BYTES, MAX_REASON_BYTES
from .messages import BY_NUMBER, BY_TYPE, Disconnect, Message, MessageSpec


def _bounds(message: type[Any]) -> tuple[int, int]:
    fields = [field for _, field in fields_of(message)]
    return (
        max((MAX_ITEMS_DEFAULT, *(field.max_items for field in fields))),
        1 + max((field.depth for field in fields), default=0),
    )


_BOUNDS: Final = {message: _bounds(message) for message in BY_TYPE}
"""Decoding limits for each message type: the longest array and the deepest nesting of arrays."""


def encode(message: Message) -> bytes:
    """Encode a message as a frame.

    Raises:
        ValueError: a field is invalid, or the frame exceeds the size limit of its type.
    """
    spec = BY_TYPE[type(message)]
    try:
        frame = bytes((spec.number,)) + pack(put_fields(message))
    except (DecodeError, OverflowError, TypeError) as error:
        raise ValueError(f"{spec.name} cannot be sent: {error}") from error
    if len(frame) > spec.max_bytes:
        raise ValueError(f"{spec.name}: expected a frame of at most {spec.max_bytes} bytes, got {len(frame)}")
    return frame


def disconnect_frame(reason: str, detail: str = "") -> bytes:
    """Encode a Disconnect message. Both texts are sanitised and truncated, so this never fails."""
    return encode(
        Disconnect(reason=_plain(reason, MAX_REASON_BYTES), detail=_plain(detail, MAX_DETAIL_BYTES))
    )


def frame_spec(frame: bytes) -> MessageSpec:
    """Identify the type of a message received from a peer, and check its size, without parsing it.

    Return the limits and other rules for that type of message.

    Raises:
        PeerFault: the type is unknown (unknown-message), or the message is too large for it
            (oversized-message).
    """
    spec = BY_NUMBER.get(frame[0]) if frame else None
    if spec is None:
        got = f"type {frame[0]:#04x}" if frame else "an empty frame"
        raise PeerFault(DisconnectReason.UNKNOWN_MESSAGE, f"expected a message type of this draft, got {got}")
    if len(frame) > spec.max_bytes:
        raise PeerFault(
            DisconnectReason.OVERSIZED_MESSAGE,
            f"{spec.name}: expected a frame of at most {spec.max_bytes} bytes, got {len(frame)}",
        )
    return spec


def decode_fields(spec: MessageSpec, frame: bytes) -> Message:
    """Decode a frame that `frame_spec` has accepted. Raises DecodeError if its content is invalid."""
    max_items, depth = _BOUNDS[spec.message]
    value = unpack(frame[1:], max_bytes=spec.max_bytes, max_items=max_items, max_depth=depth)
    return cast("Message", take_fields(spec.message, value, spec.name))


def decode(frame: bytes) -> Message:
    """Decode one frame. Raises PeerFault for a bad type or size, and DecodeError for invalid content."""
    return decode_fields(frame_spec(frame), frame)


def _plain(text: str, max_bytes: int) -> str:
    """Return `text` in printable ASCII, cut to `max_bytes`."""
    return "".join(
        character if character.isascii() and character.isprintable() else "?" for character in text
    )[:max_bytes]
