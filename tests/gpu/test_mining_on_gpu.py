import hashlib

import pytest

from facechain.node.mining.backends import MiningBackend, has_graphics_card, open_search
from facechain.node.mining.hashlib_nonce_search import PREFIX_BYTES, search

pytestmark = pytest.mark.gpu

PREFIX = bytes(PREFIX_BYTES)


def test_a_graphics_card_finds_what_the_plain_search_finds() -> None:
    assert has_graphics_card()
    find = open_search(MiningBackend.CUDA)
    for start, count in ((0, 5_000), (2**32 - 700, 1_500), (2**64 - 900, 900)):
        for target in (2**244, 2**250):
            assert find(PREFIX, target, start, count) == search(PREFIX, target, start, count)
    found = find(PREFIX, 2**224, 0, 2**36)
    assert found is not None
    digest = hashlib.sha256(PREFIX + found.to_bytes(8, "big")).digest()
    assert int.from_bytes(digest, "big") < 2**224
