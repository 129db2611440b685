"""A result's `repr` stays short, whatever its attributes contain."""

from dataclasses import dataclass
from enum import IntEnum, StrEnum

import pytest

from facechain.consensus.base.short_repr import short_repr

Word, Number = StrEnum("Word", "GOOD"), IntEnum("Number", "FIRST")


@short_repr("value")
@dataclass
class Result:
    value: object
    secret: str = "not shown"


@pytest.mark.parametrize(
    "value, shown",
    [
        (Word.GOOD, "'good'"),
        (Number.FIRST, "FIRST"),
        (bytes(range(32)), "000102030405…"),
        (bytes(2_000), "[2,000 bytes]"),
        (0, "0"),
        (Result(1.5), "<Result value=1.5>"),
        ([1, 2], "[2 items]"),
        ("a\nb", r"'a\nb'"),
    ],
)
def test_value_is_summarised(value, shown):
    assert repr(Result(value)) == f"<Result value={shown}>"


@pytest.mark.parametrize("value", [None, "", ()])
def test_empty_value_is_left_out(value):
    assert repr(Result(value)) == "<Result>"


@pytest.mark.parametrize("character", ["a", "\0"])
def test_long_text_is_cut(character):
    assert len(repr(Result(character * 10_000))) < 200
