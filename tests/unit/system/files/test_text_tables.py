"""The rules that all commands share for a table's encoding and numbers."""

import io

import pytest

from facechain.system.files.text_decoding import UndecodableText, decode_marked_text, decode_text
from facechain.system.files.text_tables import read_csv, typed_column


@pytest.mark.parametrize(
    "cells, expected",
    [
        (["0,25", "1,234", "NA", "\N{MINUS SIGN}2"], [0.25, 1.234, None, -2]),
        (["1,234", "5"], ["1,234", "5"]),
        (["007", "12", ""], ["007", "12", None]),
        (["TRUE", "false", "-"], [True, False, None]),
    ],
)
def test_column_gets_one_type(cells, expected):
    assert typed_column(cells) == expected


def test_undecodable_line_is_named_far_into_a_table():
    data = b"file,name\r\n" + b"0.png,Ann\r\n" * 5_000 + "1.png,Dvořák\r\n".encode("cp1250")
    table = read_csv("labels.csv", lambda: io.BytesIO(data), {"file"}.issubset, strict=True)
    with pytest.raises(UndecodableText, match=r"labels\.csv line 5002 cannot be read as UTF-8"):
        list(table.rows)


def test_stored_text_is_utf_16_only_with_a_mark():
    assert decode_text("ab".encode("utf-16-le")) == "ab"
    assert decode_marked_text("ab".encode("utf-16-le")) == "a\0b\0"
    assert decode_marked_text("ab".encode("utf-16")) == "ab"
