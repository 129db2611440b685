"""The rule by which a text chooses an image, against the test vectors of the manual."""

import re
from collections import Counter
from pathlib import Path
from urllib.parse import unquote_to_bytes

from facechain.node.api.base.face_rule import choose

PAGE = (Path(__file__).parents[5] / "docs/api.md").read_text("utf-8")
TEXTS = [f"user-{number}".encode() for number in range(2_000)]


def test_vectors_of_the_manual():
    rows = re.findall(r"^\| (?:`(.*)` )?\| (\d+) \|(.*)\| (\d+) \|$", PAGE, re.MULTILINE)
    assert len(rows) == 11
    for text, count, listed, chosen in rows:
        named = set(map(int, re.findall(r"\d+", listed)))
        removed = set(range(int(count))) - named if "all but" in listed else named
        assert choose(unquote_to_bytes(text), int(count), removed.__contains__) == int(chosen)


def test_texts_of_a_removed_image_spread_evenly_and_no_other_text_moves():
    before = [choose(text, 5, set().__contains__) for text in TEXTS]
    after = [choose(text, 5, {2}.__contains__) for text in TEXTS]
    moves = Counter((old, new) for old, new in zip(before, after, strict=True) if old != new)
    assert set(moves) == {(2, 0), (2, 1), (2, 3), (2, 4)}
    assert all(70 < count < 130 for count in moves.values())


def test_last_image_is_found_and_then_none():
    assert {choose(text, 300, (7).__ne__) for text in TEXTS[:30]} == {7}
    assert choose(b"a", 300, lambda _: True) is choose(b"a", 0, lambda _: False) is None
