"""The decisions file is written and read back whole, and one that could be misread is refused."""

import json
import re

import pytest

from facechain.media.anonymization.review.decisions import (
    DECISIONS_MAX,
    FORMAT,
    Decision,
    PhotographDecisions,
    decode_decisions,
    encode_decisions,
)
from facechain.system.errors import FileRejected

BOX = [2, 4, 6, 8]
ENTRY = {
    "faces": [
        {"box": BOX, "action": "replace", "draw": 3, "age": "child", "sex": "male"},
        {"box": BOX, "action": "keep"},
    ],
    "boxes": [{"box": BOX, "action": "drop"}, {"box": BOX, "action": "blur"}],
    "checked": True,
    "sha256": "ab" * 32,
    "result_sha256": "cd" * 32,
    "size": [10, 20],
}


def read(entry):
    return decode_decisions(json.dumps({"format": FORMAT, "photographs": {"a": entry}}).encode(), "file")["a"]


def one(**fields):
    return {"faces": [{"box": BOX, "action": "replace"} | fields]}


def test_every_field_is_written_as_it_was_read():
    photographs = {"b": read(ENTRY), "a": read({})}
    written = encode_decisions(photographs)
    assert decode_decisions(written, "file") == photographs
    assert photographs["a"] == PhotographDecisions()
    assert json.loads(written)["photographs"] == {
        "a": {"faces": [], "boxes": [], "checked": False},
        "b": ENTRY,
    }
    assert read({"sha256": "AB" * 32}).photograph_hash == "ab" * 32


def test_a_box_is_rounded_outwards_when_it_is_read_or_scaled():
    assert read(one(box=[-0.5, 2.9, 3.1, 5.1])).faces == (Decision(box=(-1, 2, 4, 6), action="replace"),)
    scaled = read(ENTRY).scaled((40, 20), (10, 10))
    assert [item.box for item in (*scaled.faces, *scaled.boxes)] == [(0, 2, 2, 4)] * 4
    assert scaled.size == (10, 10)


def test_only_what_hides_applies_to_another_photograph():
    hiding = {"faces": ENTRY["faces"][:1], "boxes": ENTRY["boxes"][1:], "checked": False}
    assert read(ENTRY).only_hiding() == read(ENTRY | hiding)


def test_the_digest_tells_decisions_apart_but_reveals_nothing_of_the_photograph():
    assert (
        read(ENTRY).digest == read(ENTRY | {"sha256": "00" * 32}).digest != read(ENTRY | {"boxes": []}).digest
    )


def test_the_limits_themselves_are_accepted():
    entry = read({"size": [1, 1_000_000], "boxes": one()["faces"] * DECISIONS_MAX})
    assert (entry.size, len(entry.boxes)) == ((1, 1_000_000), DECISIONS_MAX)


@pytest.mark.parametrize(
    "entry, cause",
    [
        (one(box=[2, 4, 2, 8]), "in pixels, not [2, 4, 2, 8]"),
        (one(box=[2, 4, 6, 4]), "in pixels, not [2, 4, 6, 4]"),
        (one(box=[2, 4, 6]), "in pixels, not [2, 4, 6]"),
        (one(box=[0, 0, True, 1]), "in pixels, not [0, 0, true, 1]"),
        (one(action="hide"), 'one of replace, keep, blur, mosaic, fill, drop, not "hide"'),
        (one(draw=-1), "draw must be a number from 0 to 1,000,000, not -1"),
        (one(draw=1_000_001), "not 1000001"),
        (one(sex="m"), 'sex must be one of female, male, not "m"'),
        (one(action="blur", age="child"), "age describes a new face"),
        (one(acton="blur"), 'keys box, action, draw, age, sex, but found "acton"'),
        ({"faces": [7]}, "found 7"),
        ({"faces": {}}, "faces must be a list"),
        ({"boxes": [0] * (DECISIONS_MAX + 1)}, "boxes must be a list of at most 5,000"),
        ({"checked": 1}, "true or false, not 1"),
        ({"sha256": "ab"}, 'sha256 must have 64 hexadecimal digits, not "ab"'),
        ({"result_sha256": 7}, "result_sha256 must have 64"),
        ({"size": [0, 5]}, "in pixels, not [0, 5]"),
        ({"size": [5]}, "in pixels, not [5]"),
    ],
)
def test_an_invalid_entry_is_refused_with_its_name_and_the_cause(entry, cause):
    with pytest.raises(
        FileRejected, match=f"file is not a valid decisions file: for a, .*{re.escape(cause)}"
    ):
        read(entry)


@pytest.mark.parametrize(
    "text, cause",
    [
        ("[]", '.*missing "format"'),
        ('{"format": "facechain-decisions-2", "photographs": {}}', '.*missing "format"'),
        (f'{{"format": "{FORMAT}"}}', '"photographs" must be an object'),
        (f'{{"format": "{FORMAT}", "photos": {{}}}}', ".*the keys format, photographs"),
        ('{"a": 1, "a": 1}', '"a" appears twice'),
    ],
)
def test_a_file_of_another_kind_is_refused(text, cause):
    with pytest.raises(FileRejected, match=f"decisions file: {cause}"):
        decode_decisions(text.encode(), "file")
