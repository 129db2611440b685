"""A cell is compared with a label by its value."""

from datetime import date, datetime

import pytest

from facechain.media.dataset.label_values import is_of_same_kind, is_same_value, json_readings, may_replace

MARCH = datetime.fromisoformat("2026-03-01")


@pytest.mark.parametrize(
    "label,same,other",
    [
        ("yes", [True, "TRUE", 1], [False, "no", None, 2]),
        (False, ["no", "False", 0], [True, None, ""]),
        (9, [9.0, "9", "9.0", "9e0"], [9.5, "9a", None]),
        (1, [1.0], [True]),
        (0.12345, ["12.345%", "12,345 %"], ["12345%"]),
        (1234, ["1,234", "1.234,0"], ["1.234"]),
        (0.07, ["7%", "7,0 %", ".07"], ["70%", "%", "-", ""]),
        (
            -1234.5,
            ["-1,234.5", "\N{MINUS SIGN}1,234.5", "-1.234,50", "-1\u00a0234,5"],
            ["1,234.5", "-12,34.5"],
        ),
        (2**60 + 1, [str(2**60 + 1)], [2**60]),
        (0.1, [0.10000000149011612], [0.1000001]),
        ("007", [" 007"], [7, "7"]),
        ("Ann", ["Ann"], ["ann", None]),
        (None, ["", float("nan")], [0, "none", []]),
        (
            "2026-03-01",
            [MARCH, date(2026, 3, 1), "2026-03-01 00:00:00"],
            [MARCH.replace(hour=1), "2026-03-02"],
        ),
        ("2026-03-01T02:00:00+02:00", [MARCH], [MARCH.replace(hour=2)]),
        ([[8.5, 9]], [[[8.5, 9.0]], "[[8.5, 9]]"], [[[9, 8.5]], [[8.5]], [8.5, 9], []]),
        ({"a": True}, [{"a": True, "b": None}, "{'a': True}"], [{"a": False}, {"a": True, "b": 1}, {}]),
    ],
)
def test_cell_is_the_same_in_any_type_and_another_value_is_not(label, same, other):
    assert [cell for cell in (*same, *other) if is_same_value(cell, label)] == same


@pytest.mark.parametrize(
    "label,replacing,harmless",
    [
        (0.25, ["high", "n/a", True], ["", None, "25%"]),
        (True, ["0", "maybe"], ["1", "0.93"]),
        (None, ["0.7", "red"], ["NA", "None"]),
    ],
)
def test_cell_replaces_a_label_only_if_it_states_something_else(label, replacing, harmless):
    assert [cell for cell in (*replacing, *harmless) if may_replace(cell, label)] == replacing


def test_number_is_of_another_kind_than_a_word():
    assert [is_of_same_kind(cell, "young") for cell in ("old", "23.4", 23, "")] == [True, False, False, False]


@pytest.mark.parametrize(
    "cell,label", [(MARCH, "2026-03-01"), ([8.5, 9.0], "[8.5, 9]"), ({"a": 1, "b": None}, "{'a': 1}")]
)
def test_readings_have_the_value_that_was_hashed(cell, label):
    assert label in map(str, json_readings(cell, is_text=False))
