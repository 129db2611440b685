"""Proof files survive a response that sends their shared bytes once, and a response cannot swell without limit."""

import pytest

from facechain.consensus.audit.proof_lists import PROOFS_MAX, decode_proof_lists, encode_proof_lists
from facechain.consensus.base.encoding import pack
from facechain.consensus.base.errors import DecodeError

SHARED = b"s" * 1_000


def test_shared_pieces_are_sent_once():
    data = encode_proof_lists([[(SHARED, b"a"), (SHARED, b"b")], None, [], [(b"c", SHARED, b"a")]])
    assert data.count(SHARED) == 1
    assert decode_proof_lists(data, images=4, max_bytes=10_000) == (
        (SHARED + b"a", SHARED + b"b"),
        None,
        (),
        (b"c" + SHARED + b"a",),
    )


def test_whole_files_are_read():
    assert decode_proof_lists(pack([[b"a", b"b"], None]), images=2, max_bytes=100) == ((b"a", b"b"), None)


def test_the_largest_response_is_read():
    entries = [
        [(SHARED, bytes([image, claim]), b"t", b"") for claim in range(PROOFS_MAX)] for image in range(64)
    ]
    files = decode_proof_lists(encode_proof_lists(entries), images=64, max_bytes=2**21)
    assert files == tuple(tuple(map(b"".join, entry)) for entry in entries)


@pytest.mark.parametrize(
    "value, message",
    [
        ([[[0]]], "piece of a proof"),
        ([[[b"a", 1]]], "piece of a proof"),
        ([[["text"]]], "piece of a proof"),
        ([[[b"a"] * 5]], "0 to 4 items"),
        ([[7]], "an array"),
        ([None] * 3, "0 to 2 items"),
        ([[b"a"] * (PROOFS_MAX + 1)], "0 to 16 items"),
        ([[[SHARED, 0]], [[0]]], "at most 2500 bytes"),
    ],
)
def test_malformed_responses_are_refused(value, message):
    with pytest.raises(DecodeError, match=message):
        decode_proof_lists(pack(value), images=2, max_bytes=2_500)
