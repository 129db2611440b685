"""A watermark names a batch by its seed, and a picture by its number."""

import pytest

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.statement import seed_commitment
from facechain.media.watermark.registration_code import Numbering, split_code, watermark_code


def test_the_code_has_the_beginning_of_the_commitment_and_the_generator_index():
    seed = bytes(range(32))
    code = watermark_code(seed, 7)
    assert code == seed_commitment(seed)[:4] + b"\0\0\0\x07"
    assert split_code(code) == (seed_commitment(seed)[:4], 7)


def test_a_numbering_keeps_its_numbers_and_comes_back_from_its_file():
    first = Numbering(seed=bytes(32), numbers={}).renumbering(["b", "a"])
    more = Numbering.decode(first.encode()).renumbering(["c"])
    assert more.numbers == {"b": 0, "a": 1, "c": 2}
    assert more.code_of("c") == watermark_code(bytes(32), 2)
    for damaged in (b"{}", first.encode().replace(b'"a": 1', b'"a": 0')):
        with pytest.raises(DecodeError):
            Numbering.decode(damaged)
