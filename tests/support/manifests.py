"""C2PA manifest stores, put together byte by byte."""

import struct

from facechain.media.marks.manifest_parser import FINGERPRINT

CODE = bytes(range(32))
UNIT = b"\x21\x07" + CODE


def box(kind: bytes, *content: bytes) -> bytes:
    inside = b"".join(content)
    return struct.pack(">I4s", 8 + len(inside), kind) + inside


def named(label: str, *content: bytes) -> bytes:
    return box(b"jumb", box(b"jumd", bytes(16), b"\x03", label.encode(), b"\0"), *content)


def text(value: str) -> bytes:
    return bytes([0x60 + len(value)]) + value.encode()


def store(*assertions: bytes) -> bytes:
    return named("c2pa", named("urn:c2pa:1", named("other"), named("c2pa.assertions", *assertions)))


def binding(value: bytes) -> bytes:
    """A soft binding whose value is encoded in this way."""
    content = b"\xa2" + text("alg") + text(FINGERPRINT) + text("blocks") + b"\x81\xa1" + text("value") + value
    return named("c2pa.soft-binding", box(b"cbor", content))
