"""The page docs/protocol.md a second time: the encoding, and the structures that are written in it.

Written from the page alone, and sharing no code with the project; `reference` has the rules.
"""

import struct
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from support.reference_rules import (
    ZERO,
    Malformed,
    Rejected,
    merkle,
    require,
    seed_commitment,
    sha,
    tagged,
    to_sign,
    u64,
    valid_key,
    verify,
)

# Encoding

HIDDEN = {*range(0x20), *range(0x7F, 0xA0), *range(0x2028, 0x202F), *range(0x2066, 0x206A)}
# First byte: what follows, the width of the number after it, the least number that needs that width.
_WIDE = (
    ("uint", 0xCC, ((1, 2**7), (2, 2**8), (4, 2**16), (8, 2**32))),
    ("bin", 0xC4, ((1, 0), (2, 2**8), (4, 2**16))),
    ("text", 0xD9, ((1, 2**5), (2, 2**8), (4, 2**16))),
    ("array", 0xDC, ((2, 2**4), (4, 2**16))),
)
HEADS = {first + at: (name, *size) for name, first, sizes in _WIDE for at, size in enumerate(sizes)}


class Cursor:
    """A place in bytes that are being read."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, count: int) -> bytes:
        if count > len(self.data) - self.at:
            raise Malformed
        self.at += count
        return self.data[self.at - count : self.at]

    def head(self) -> tuple[str, int]:
        first = self.take(1)[0]
        for start, end, name in ((0, 0x80, "uint"), (0x90, 0xA0, "array"), (0xA0, 0xC0, "text")):
            if start <= first < end:
                return name, first - start
        if first not in HEADS:
            raise Malformed
        name, width, least = HEADS[first]
        number = int.from_bytes(self.take(width), "big")
        if number < least:
            raise Malformed
        return name, number

    def value(self, arrays: int = 0) -> Any:
        single = {b"\xc0": None, b"\xc2": False, b"\xc3": True}
        if (byte := self.data[self.at : self.at + 1]) in single:
            self.take(1)
            return single[byte]
        name, number = self.head()
        if name == "uint":
            return number
        if name == "array":
            if arrays == 6 or number > len(self.data) - self.at:
                raise Malformed
            return [self.value(arrays + 1) for _ in range(number)]
        raw = self.take(number)
        try:
            return raw if name == "bin" else raw.decode("utf-8")
        except UnicodeDecodeError:
            raise Malformed from None


Shape = Callable[[Any], bool]


def uint(bits: int, among: range | None = None) -> Shape:
    return lambda v: type(v) is int and (v in among if among else v < 2**bits)


def blob(most: int, least: int = 0) -> Shape:
    return lambda v: isinstance(v, bytes) and least <= len(v) <= most


def text(most: int) -> Shape:
    return lambda v: isinstance(v, str) and len(v.encode()) <= most and HIDDEN.isdisjoint(map(ord, v))


def boolean(v: Any) -> bool:
    return isinstance(v, bool)


def optional(shape: Shape) -> Shape:
    return lambda v: v is None or shape(v)


def array(shape: Shape, most: int = 64) -> Shape:
    return lambda v: isinstance(v, list) and len(v) <= most and all(map(shape, v))


def fields(*shapes: Shape) -> Shape:
    return lambda v: (
        isinstance(v, list)
        and len(v) == len(shapes)
        and all(shape(x) for shape, x in zip(shapes, v, strict=True))
    )


def decode(shape: Shape, data: bytes) -> Any:
    cursor = Cursor(data)
    value = cursor.value()
    if cursor.at != len(data) or not shape(value):
        raise Malformed
    return value


def encode(value: Any) -> bytes:
    if value is None or isinstance(value, bool):
        return {None: b"\xc0", False: b"\xc2", True: b"\xc3"}[value]
    if isinstance(value, int):
        return _lead("uint", value)
    if isinstance(value, bytes):
        return _lead("bin", len(value)) + value
    if isinstance(value, str):
        return _lead("text", len(value.encode())) + value.encode()
    return _lead("array", len(value)) + b"".join(map(encode, value))


def _lead(name: str, number: int) -> bytes:
    small, base = {"uint": (2**7, 0), "bin": (0, 0), "text": (2**5, 0xA0), "array": (2**4, 0x90)}[name]
    if number < small:
        return bytes([base + number])
    heads = (
        (byte, width) for byte, (kind, width, _) in HEADS.items() if kind == name and number < 256**width
    )
    byte, width = next(heads)
    return bytes([byte]) + number.to_bytes(width, "big")


# Structures

BIN32 = blob(32, 32)
BIN64 = blob(64, 64)
U8, U16, U32, U64 = uint(8), uint(16), uint(32), uint(64)
BATCH, STAGE, PROPOSE, APPROVE, ROTATE, GRANT, RETRACT, ATTEST, CHECKPOINT, CANCEL, UPGRADE = range(1, 12)
ADMIN, PRODUCER, SUBMITTER, VIEWER = range(1, 5)
TRAINING, CLUSTERING, FILTER = 2, 5, 6
ALLOWED = {
    **dict.fromkeys((BATCH, STAGE, GRANT), (PRODUCER, SUBMITTER)),
    **dict.fromkeys((PROPOSE, APPROVE, CHECKPOINT, UPGRADE), (ADMIN,)),
    **dict.fromkeys((ROTATE, ATTEST, CANCEL), (ADMIN, PRODUCER, SUBMITTER, VIEWER)),
    RETRACT: (ADMIN, PRODUCER, SUBMITTER),
}
RECORD = 70
RECORDS = 2**20


BATCH_FIELDS = (
    *(
        "count",
        "records_root",
        "perceptual_root",
        "width",
        "height",
        "public",
        "model",
        "clustering",
        "filter",
    ),
    *("commitment", "micro_batch", "manifest", "group", "part", "parts"),
)


class Statement(NamedTuple):
    """A statement, decoded but for its payload."""

    size: int
    id: bytes
    leaf: bytes
    signature: bytes
    payload: bytes
    kind: int
    author: bytes
    sequence: int
    time: int
    until: int
    payload_hash: bytes
    batch: dict[str, Any] | None


class Header(NamedTuple):
    """A block's header."""

    version: int
    height: int
    previous: bytes
    body_root: bytes
    state_root: bytes
    time: int
    bits: int
    producer: bytes
    nonce: int


HEADER_LAYOUT = struct.Struct(">IQ32s32s32sQI32sQ")
WIRE = fields(blob(1024), BIN64, blob(16_777_216))
BATCH_HEADER = fields(
    *(U32, BIN32, BIN32, U16, U16, boolean, *[BIN32] * 4, U32, BIN32, BIN32, U32, U32),
)
STATEMENT = fields(uint(8, range(1, 12)), BIN32, U64, U64, U64, BIN32, optional(BATCH_HEADER))
BODY = fields(array(blob(2**32), 2**20))
PAYLOADS = {
    BATCH: fields(blob(RECORD * RECORDS, RECORD), optional(blob(32 * RECORDS)), optional(BIN32)),
    STAGE: fields(
        *(uint(8, range(1, 8)), BIN32, array(BIN32, 16), text(128)),
        array(fields(text(64), text(1024))),
    ),
    PROPOSE: fields(
        *(uint(8, range(1, 3)), uint(8, range(1, 5)), BIN32, optional(BIN32), optional(U64), text(512)),
    ),
    APPROVE: fields(BIN32),
    ROTATE: fields(BIN32, BIN64),
    GRANT: fields(BIN32, BIN32, blob(512)),
    RETRACT: fields(BIN32, optional(U32), text(512)),
    ATTEST: fields(BIN32, U32, BIN32, text(512)),
    CHECKPOINT: fields(U64, BIN32),
    CANCEL: fields(text(512)),
    UPGRADE: fields(U32, U64),
}
SECOND_PAYLOADS = {
    GRANT: fields(BIN32, BIN32, blob(512), U64),
    PROPOSE: fields(
        *(uint(8, range(3, 4)), uint(8, range(1, 2)), lambda v: v == ZERO, *[lambda v: v is None] * 2),
        *(text(512), U8),
    ),
}
"""What version 2 knows besides."""
REINSTATEMENT = fields(
    *(uint(8, range(4, 5)), uint(8, range(1, 2)), lambda v: v == ZERO, *[lambda v: v is None] * 2),
    *(text(512), lambda v: isinstance(v, bytes) and len(v) in range(36, 36 * 1024 + 1, 36)),
)
"""The proposal that version 3 adds."""
UNSIGNED = fields(
    *(text(64), U32, text(64), array(U64, 15), U64),
    *(array(BIN32), array(fields(uint(8, range(2, 4)), BIN32), 1024)),
)
GENESIS = fields(blob(65_536), array(BIN64))


def parse_statement(wire: bytes) -> Statement:
    raw, signature, payload = decode(WIRE, wire)
    kind, *rest, batch = decode(STATEMENT, raw)
    if (batch is not None) != (kind == BATCH):
        raise Malformed
    named = None if batch is None else dict(zip(BATCH_FIELDS, batch, strict=True))
    if named is not None and named["part"] >= named["parts"]:
        raise Malformed
    derived = (len(wire), sha(raw), sha(raw + signature), signature, payload)
    return Statement._make((*derived, kind, *rest, named))


def parse_body(body: bytes) -> list[Statement]:
    return [parse_statement(wire) for wire in decode(BODY, body)[0]]


def body_root(statements: Sequence[Statement]) -> bytes:
    sizes = u64(len(statements)) + u64(sum(one.size for one in statements))
    return tagged("facechain/body/v1", sizes, merkle([one.leaf for one in statements]))


def payload_shape(kind: int, second: bool, third: bool = False) -> Shape:
    shapes = [PAYLOADS[kind], *([SECOND_PAYLOADS[kind]] if second and kind in SECOND_PAYLOADS else [])]
    shapes += [REINSTATEMENT] if third and kind == PROPOSE else []
    return lambda v: any(shape(v) for shape in shapes)


def parse_payload(one: Statement, network: bytes, second: bool = False, third: bool = False) -> Any:
    """The payload's fields, when no rule of its kind is broken that needs no state."""
    try:
        value, ok = decode(payload_shape(one.kind, second, third), one.payload), True
    except Malformed:
        raise Rejected("bad-payload") from None
    if one.batch is not None:
        ok = good_batch(one.batch, *value)
    elif one.kind == STAGE:
        ok = all(low.encode() < high.encode() for (low, _), (high, _) in pairwise(value[4]))
    elif one.kind == PROPOSE:
        action, role, subject, encryption, suspect = value[:5]
        ok = (encryption is not None) == (action == 1 and role == VIEWER)
        ok = ok and (valid_key(subject) and suspect is None if action == 1 else True)
    elif one.kind == ROTATE:
        ok = verify(value[0], value[1], to_sign("key-rotate", network, one.author))
    require(ok, "bad-payload")
    return value


def good_batch(batch: Mapping[str, Any], records: bytes, column: bytes | None, seed: bytes | None) -> bool:
    rows = [records[at : at + RECORD] for at in range(0, len(records), RECORD)]
    hashes = [column[at : at + 32] for at in range(0, len(column), 32)] if column is not None else []
    ok: bool = len(records) == RECORD * batch["count"] and merkle(rows) == batch["records_root"]
    ok = ok and batch["perceptual_root"] == (ZERO if column is None else merkle(hashes))
    ok = ok and (column is None or (batch["public"] and len(column) == 32 * batch["count"]))
    ok = ok and min(batch["width"], batch["height"]) > 0
    if seed is not None:
        return ok and batch["public"] and seed_commitment(seed) == batch["commitment"]
    return ok and (not batch["public"] or batch["commitment"] == ZERO)
