"""Printed commands suit the shell into which they are pasted."""

import pytest

from facechain.media.dataset.cards.v3 import Wording3
from facechain.system import command_lines
from facechain.system.command_lines import in_turn, quote_program, quote_url, quote_word


@pytest.mark.parametrize(
    "build, words, for_cmd, for_powershell",
    [
        (quote_word, [r"C:\faces"], r"C:\faces", r"C:\faces"),
        (quote_word, ["Ann's & Bob's"], "\"Ann's & Bob's\"", "\"Ann's & Bob's\""),
        (quote_word, ["my faces\\"], r'"my faces\\"', r'"my faces\\"'),
        (quote_word, ['a "b"'], '"a ""b"""', '"a ""b"""'),
        (quote_word, ["it's $(x)"], '"it\'s $(x)"', "'it''s $(x)'"),
        (quote_program, [r"C:\a b\py.exe"], r'"C:\a b\py.exe"', r'& "C:\a b\py.exe"'),
        (in_turn, ["a", "b"], "a & b", "a; b"),
    ],
)
def test_line_for_each_shell_of_windows(monkeypatch, build, words, for_cmd, for_powershell):
    monkeypatch.setattr(command_lines, "IS_POSIX", False)
    assert build(*words) == for_cmd
    monkeypatch.setattr(command_lines, "_runs_in_powershell", lambda: True)
    assert build(*words) == for_powershell


@pytest.mark.parametrize(
    "url, quoted",
    [
        ("https://node.example:8443/faces", "https://node.example:8443/faces"),
        ("https://node.example/~lab", '"https://node.example/~lab"'),
        ("http://[::1]:7441", '"http://[::1]:7441"'),
    ],
)
def test_pages_and_cards_put_an_address_in_double_quotes(url, quoted):
    assert quote_url(url) == Wording3()._node(f"{url}/statement/00") == quoted


def test_no_shell_expands_anything_in_an_address():
    assert quote_url('http://a/"$`!\\') == '"http://a/%22%24%60%21%5C"'
    assert Wording3()._node("http://a/$(b)/statement/00") == "'http://a/$(b)'"
