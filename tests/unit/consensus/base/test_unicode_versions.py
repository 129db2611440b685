"""The tables agree with the Unicode data of the Python that runs the test."""

import unicodedata

import pytest

from facechain.consensus.base import unicode_versions as tables

OWN = int("".join(unicodedata.unidata_version.split(".")[:2]))


@pytest.mark.slow
def test_tables_give_this_pythons_answers_for_its_version():
    for letter in map(chr, (*range(0x3400), *range(0xA000, 0x20000), *range(0x20000, 0x110000, 97))):
        category = unicodedata.category(letter)
        assert tables.is_printable(letter, OWN) == letter.isprintable()
        assert tables.is_control(letter, OWN) == (category in {"Cc", "Cf", "Cs", "Co"})
        if category != "Cn" and unicodedata.is_normalized("NFKC", letter):
            assert tables.is_word_character(letter) == (category[0] in "LMN")
            assert tables.is_digit(letter) == (category == "Nd")


def test_characters_of_later_versions_are_known():
    heart, kawi_letter, kawi_zero = "\U0001fa77", "\U00011f04", "\U00011f50"
    assert [tables.is_printable(heart, version) for version in (140, 150)] == [False, True]
    assert [tables.is_word_character(letter) for letter in (heart, kawi_letter)] == [False, True]
    assert tables.is_digit(kawi_zero)
