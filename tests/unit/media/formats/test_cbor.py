"""The CBOR of manifests, and what is none. Examples are of RFC 8949, appendix A."""

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.media.formats.cbor import DEPTH_MAX, read_cbor


@pytest.mark.parametrize(
    "encoded, value",
    [
        ("00", 0),
        ("17", 23),
        ("1818", 24),
        ("1903e8", 1000),
        ("1bffffffffffffffff", 18446744073709551615),
        ("3863", -100),
        ("4401020304", bytes([1, 2, 3, 4])),
        ("6449455446", "IETF"),
        ("62c3bc", "ü"),
        ("61ff", "\ufffd"),
        ("8301820203820405", [1, [2, 3], [4, 5]]),
        ("a26161016162820203", {"a": 1, "b": [2, 3]}),
        ("a1010203", {}),
        ("c11a514b67b0", 1363896240),
        ("f4", False),
        ("f5", True),
        ("f6", None),
        ("fb3ff199999999999a", 1.1),
        ("5f42010243030405ff", bytes([1, 2, 3, 4, 5])),
        ("bf61610161629f0203ffff", {"a": 1, "b": [2, 3]}),
        ("d81c81d81d00", [0]),
        ("d8236128", "("),
        ("d81e820100", [1, 0]),
    ],
)
def test_items_are_read(encoded: str, value: object) -> None:
    assert read_cbor(bytes.fromhex(encoded)) == value


@pytest.mark.parametrize(
    "encoded",
    [
        "",
        "19",
        "4401",
        "ff",
        "bf6161",
        "9bffffffffffffffff",
        "5b7fffffffffffffff",
        "81" * (DEPTH_MAX + 1) + "00",
        "c6" * 100_000 + "00",
    ],
    ids=lambda encoded: encoded[:20],
)
def test_what_is_none_is_refused(encoded: str) -> None:
    with pytest.raises(DecodeError, match="CBOR"):
        read_cbor(bytes.fromhex(encoded))
