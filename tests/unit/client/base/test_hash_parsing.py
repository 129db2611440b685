import pytest

from facechain.client.base.hash_parsing import parse_hash

HASH = "3f7a" * 16


@pytest.mark.parametrize(
    "text",
    [
        HASH,
        HASH.upper(),
        f"  {HASH}\n",
        f"0x{HASH}",
        f"sha256:{HASH}",
        f"SHA-256: {HASH}",
        f"{HASH[:32]}\n  {HASH[32:]}",
        " ".join(HASH[start : start + 4] for start in range(0, 64, 4)),
    ],
)
def test_a_hash_is_read_as_people_paste_it(text: str) -> None:
    assert parse_hash(text) == bytes.fromhex(HASH)


@pytest.mark.parametrize(
    "text", ["", HASH[:-1], f"{HASH}00", f"x{HASH}", f"md5:{HASH}", "0x", f"{HASH[:-2]}  "]
)
def test_what_is_no_hash(text: str) -> None:
    assert parse_hash(text) is None
