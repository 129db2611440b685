"""A session takes frames up to the limits of docs/wire.md, and refuses larger and malformed ones."""

import tracemalloc

import pytest

from facechain.consensus.base.encoding import pack
from facechain.consensus.base.errors import DecodeError
from facechain.node.wire import messages as wire
from facechain.node.wire.codec import decode, encode
from facechain.node.wire.errors import PeerFault
from facechain.node.wire.session_rules import Session

HASH = bytes(32)
ADDRESS = ["a", 1, 0]
PING = encode(wire.Ping(nonce=1))


def frame(kind, fields):
    return bytes([wire.BY_TYPE[kind].number]) + pack(fields)


FIELDS = {
    "statement-size": (wire.Statements, 1 << 20, lambda size: [[bytes(size)]]),
    "header-count": (wire.Headers, 2_000, lambda count: [bytes(224 * count)]),
    "locator-count": (wire.GetHeaders, 101, lambda count: [HASH * count, HASH]),
    "leaf-count": (wire.AnnounceBlock, 65_536, lambda count: [bytes(224), 1, HASH * count]),
    "inventory-count": (wire.Inventory, 5_000, lambda count: [HASH * count]),
    "address-count": (wire.Addresses, 1_000, lambda count: [[ADDRESS] * count]),
    "shared-count": (wire.ShareAddresses, 10, lambda count: [[ADDRESS] * count]),
    "host-size": (wire.ShareAddresses, 255, lambda size: [[["a" * size, 1, 0]]]),
    "agent-size": (wire.Hello, 64, lambda size: [1, 1, HASH, HASH, HASH, 0, 0, 0, "a" * size]),
    "reason-size": (wire.Disconnect, 64, lambda size: ["a" * size, ""]),
    "detail-size": (wire.Disconnect, 256, lambda size: ["done", "a" * size]),
}


@pytest.mark.parametrize("name", FIELDS)
def test_field_may_reach_its_limit_but_not_exceed_it(name):
    kind, limit, fields = FIELDS[name]
    assert isinstance(decode(frame(kind, fields(limit))), kind)
    with pytest.raises((PeerFault, DecodeError)):
        decode(frame(kind, fields(limit + 1)))


def test_frame_is_limited_even_if_each_field_is_within_its_limit():
    statement = bytes(1 << 20)
    assert len(decode(frame(wire.Statements, [[statement] * 2])).statements) == 2
    with pytest.raises(PeerFault, match="at most 2359296 bytes"):
        decode(frame(wire.Statements, [[statement] * 3]))


FAULTS = {
    "type-sizes": (PING + bytes(100), "oversized-message"),
    "canonical-form": (PING[:-1] + b"\xcc\x01", "malformed-message"),
    "known-types": (b"\xee" + PING[1:], "unknown-message"),
}


@pytest.mark.parametrize("name", FAULTS)
def test_session_refuses_a_changed_ping(name):
    changed, reason = FAULTS[name]
    session = Session(0.0)
    assert session.incoming(PING, 0.0) == wire.Ping(nonce=1)
    with pytest.raises(PeerFault) as fault:
        session.incoming(changed, 0.0)
    assert fault.value.reason == reason


def test_array_of_a_million_arrays_is_refused_before_it_is_built():
    count = 1_000_000
    bomb = frame(wire.Statements, [[]])[:-1] + b"\xdd" + count.to_bytes(4, "big") + b"\x90" * count
    tracemalloc.start()
    try:
        with pytest.raises(DecodeError):
            decode(bomb)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 6 * len(bomb)
