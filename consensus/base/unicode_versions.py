"""Provides Unicode character properties that are the same under every supported Python version.

Stored texts depend on these properties. Python 3.11 knows Unicode 14.0, and each later Python knows more
characters. The tables list the characters added since 14.0, as ranges of code points. Versions are written
without their dot: 151 is Unicode 15.1.

Source: the Unicode Character Database, versions 14.0 to 17.0.
"""

import re
import unicodedata
from functools import cache
from typing import Final

_ADDED: Final = {
    150: (
        "CF3 ECE 10EFD-10EFF 1123F-11241 11B00-11B09 11F00-11F10 11F12-11F3A 11F3E-11F59 1342F 13439-13455 "
        "1B132 1B155 1D2C0-1D2D3 1DF25-1DF2A 1E030-1E06D 1E08F 1E4D0-1E4F9 1F6DC 1F774-1F776 1F77B-1F77F "
        "1F7D9 1FA75-1FA77 1FA87-1FA88 1FAAD-1FAAF 1FABB-1FABD 1FABF 1FACE-1FACF 1FADA-1FADB 1FAE8 "
        "1FAF7-1FAF8 2B739 31350-323AF"
    ),
    151: ("2FFC-2FFF 31EF 2EBF0-2EE5D"),
    160: (
        "897 1B4E-1B4F 1B7F 1C89-1C8A 2427-2429 31E4-31E5 A7CB-A7CD A7DA-A7DC 105C0-105F3 10D40-10D65 "
        "10D69-10D85 10D8E-10D8F 10EC2-10EC4 10EFC 11380-11389 1138B 1138E 11390-113B5 113B7-113C0 113C2 "
        "113C5 113C7-113CA 113CC-113D5 113D7-113D8 113E1-113E2 116D0-116E3 11BC0-11BE1 11BF0-11BF9 11F5A "
        "13460-143FA 16100-16139 16D40-16D79 18CFF 1CC00-1CCF9 1CD00-1CEB3 1E5D0-1E5FA 1E5FF 1F8B2-1F8BB "
        "1F8C0-1F8C1 1FA89 1FA8F 1FABE 1FAC6 1FADC 1FADF 1FAE9 1FBCB-1FBEF"
    ),
    170: (
        "88F C5C CDC 1ACF-1ADD 1AE0-1AEB 20C1 2B96 A7CE-A7CF A7D2 A7D4 A7F1 FBC3-FBD2 FD90-FD91 FDC8-FDCE "
        "10940-10959 10EC5-10EC7 10ED0-10ED8 10EFA-10EFB 11B60-11B67 11DB0-11DDB 11DE0-11DE9 16EA0-16EB8 "
        "16EBB-16ED3 16FF2-16FF6 187F8-187FF 18D09-18D1E 18D80-18DF2 1CCFA-1CCFC 1CEBA-1CED0 1CEE0-1CEF0 "
        "1E6C0-1E6DE 1E6E0-1E6F5 1E6FE-1E6FF 1F6D8 1F777-1F77A 1F8D0-1F8D8 1FA54-1FA57 1FA8A 1FA8E 1FAC8 "
        "1FACD 1FAEA 1FAEF 1FBFA 2B73A-2B73F 2CEA2-2CEAD 323B0-33479"
    ),
}
_ADDED_DIGITS: Final = (
    "10D40-10D49 116D0-116E3 11BF0-11BF9 11DE0-11DE9 11F50-11F59 16130-16139 16D70-16D79 1CCF0-1CCF9 "
    "1E4F0-1E4F9 1E5F1-1E5FA"
)
_ADDED_SYMBOLS: Final = (
    "1B4E-1B4F 1B7F 20C1 2427-2429 2B96 2FFC-2FFF 31E4-31E5 31EF A7F1 FBC3-FBD2 FD90-FD91 FDC8-FDCE 10D6E "
    "10D8E-10D8F 10ED0-10ED8 113D4-113D5 113D7-113D8 11B00-11B09 11BE1 11F43-11F4F 13439-1343F "
    "16D6D-16D6F 1CC00-1CCFC 1CD00-1CEB3 1CEBA-1CED0 1CEE0-1CEF0 1E030-1E06D 1E5FF 1F6D8 1F6DC "
    "1F774-1F77F 1F7D9 1F8B2-1F8BB 1F8C0-1F8C1 1F8D0-1F8D8 1FA54-1FA57 1FA75-1FA77 1FA87-1FA8A "
    "1FA8E-1FA8F 1FAAD-1FAAF 1FABB-1FABF 1FAC6 1FAC8 1FACD-1FACF 1FADA-1FADC 1FADF 1FAE8-1FAEA 1FAEF "
    "1FAF7-1FAF8 1FBCB-1FBEF 1FBFA"
)
"""The characters added since Unicode 14.0 that do not count as word characters.

Either they are not letters, marks or numbers, or NFKC normalisation replaces them.
"""
_CONTROLS: Final = (
    "0-1F 7F-9F AD 600-605 61C 6DD 70F 890-891 8E2 180E 200B-200F 202A-202E 2060-2064 2066-206F D800-F8FF "
    "FEFF FFF9-FFFB 110BD 110CD 13430-1343F 1BCA0-1BCA3 1D173-1D17A E0001 E0020-E007F F0000-FFFFD "
    "100000-10FFFD"
)
"""The categories Cc, Cf, Cs and Co."""

OLDEST: Final = 140
VERSIONS: Final = (OLDEST, *_ADDED)
NEWEST: Final = VERSIONS[-1]


def version_of(letter: str) -> int:
    """Return the version that added a character. For an older or an unassigned one, return `OLDEST`."""
    if letter.isascii():
        return OLDEST
    return next((version for version, ranges in _ADDED.items() if _is_in(ranges, letter)), OLDEST)


def is_control(letter: str, version: int = NEWEST) -> bool:
    """Return whether `letter` is a control, format or private-use character in this Unicode version."""
    return _is_in(_CONTROLS, letter) and version_of(letter) <= version


def is_printable(letter: str, version: int) -> bool:
    """Return what `str.isprintable` gives in a Python with this version of Unicode."""
    if (added := version_of(letter)) == OLDEST:
        return letter.isprintable()
    return added <= version and not is_control(letter)


def is_digit(letter: str) -> bool:
    """Return whether a character is a decimal digit of any script."""
    return letter.isdecimal() or _is_in(_ADDED_DIGITS, letter)


def is_word_character(letter: str) -> bool:
    """Return whether a character is a letter, a mark or a number."""
    if version_of(letter) == OLDEST:
        return unicodedata.category(letter)[0] in "LMN"
    return not _is_in(_ADDED_SYMBOLS, letter)


def _is_in(ranges: str, letter: str) -> bool:
    return _pattern(ranges).match(letter) is not None


@cache
def _pattern(ranges: str) -> re.Pattern[str]:
    escaped = re.sub("([0-9A-F]+) ?", lambda code: rf"\U{code[1]:0>8}", ranges)
    return re.compile(f"[{escaped}]")
