"""Which unknown query parameters count as a near miss of one that asks for privacy."""

import pytest

from facechain.node.api.base.parameters import PRIVACY_PARAMETERS, privacy_parameter_meant


@pytest.mark.parametrize("word", sorted(PRIVACY_PARAMETERS))
def test_every_single_slip_is_a_near_miss_whatever_the_value(word):
    for place in range(len(word)):
        head, tail = word[:place], word[place:]
        for typed in (head + tail[1:], f"{head}x{tail}", f"{head}x{tail[1:]}", head + tail[1::-1] + tail[2:]):
            for name in (typed, typed.upper(), f" {typed}[]"):
                assert privacy_parameter_meant(name, ["please"]) == word, name


@pytest.mark.parametrize(
    "word, names",
    [
        (
            "private",
            "isPrivate is_private keepprivate privately privacy pirvat privé amp;private private=true",
        ),
        ("unpublished", "un-published unpublish unpubished_only"),
        ("encrypt", "encrypted encryption encript_files --encrypt"),
        ("publish", "no_publish doNotPublish public"),
    ],
)
def test_other_spellings_of_a_switch_are_near_misses(word, names):
    for name in names.split():
        for value in ("", "True", "0"):
            assert privacy_parameter_meant(name, [value]) == word, name


@pytest.mark.parametrize(
    "pair",
    [
        "source=app",
        "nocache=1",
        "publisher=acme",
        "publisher=1",
        "published_at=2026-05-03",
        "public_id=7f",
        "provider=1",
        "preview=true",
        "priority=1",
        "print=true",
        "entry=1",
        "_=1",
        "=",
    ],
)
def test_other_parameters_are_unrelated(pair):
    name, value = pair.split("=")
    assert privacy_parameter_meant(name, [value]) is None
