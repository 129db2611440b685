"""The form in which titles, names and search words are compared."""

import unicodedata

import pytest

from facechain.node.index.search_text import search_form


@pytest.mark.parametrize(
    "title, typed",
    [
        ("Visages d’été", "visages d'ete"),
        ("Größe – İstanbul", "GROSSE - istanbul"),
        ("Diyarbakır", "DIYARBAKIR"),
        ("Łódź, Tromsø, Đà Nẵng, cœur", "lodz, tromso, da nang, coeur"),
        ("ΠΡΟΣΩΠΟΣ", "πρόσωπος"),
        ("Ёлка", "елка"),
        ("ﬁne Ｆａｃｅｓ™", "fine facestm"),
        ("ｶﾞｲﾄﾞ", "ガイド"),
        ("وُجُوه", "وجوه"),
        ("Por\u00adtraits", "portraits"),
    ],
)
def test_spellings_of_one_text_have_one_form(title, typed):
    forms = {search_form(unicodedata.normalize(form, title)) for form in ("NFC", "NFD", "NFKC", "NFKD")}
    assert forms == {search_form(typed)} == {search_form(search_form(typed))}


@pytest.mark.parametrize("title, typed", [("ガラス", "カラス"), ("한국", "하"), ("काम", "कम"), ("a_b", "ab")])
def test_other_words_are_not_found(title, typed):
    assert search_form(typed) not in search_form(title)
