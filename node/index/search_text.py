"""Brings titles, names and search words into the one form in which they are compared.

The catalogue stores texts in this form, so a change here needs a new `block_index.FORMAT`.
"""

import unicodedata
from typing import Final

_SPELLING_MARKS: Final = frozenset({8, 9})
"""The combining classes of the Japanese voicing marks and of the viramas, which spell other words and are no accents."""
_PLAIN: Final = str.maketrans(
    {
        # Unicode does not split these letters into a base and an accent.
        **dict(zip("øłđðħŧıґ", "olddhtiг", strict=True)),
        "æ": "ae",
        "œ": "oe",
        "þ": "th",
        **dict.fromkeys("‘’‚ʼ`", "'"),
        **dict.fromkeys("“”„", '"'),
        **dict.fromkeys("‐‒–—−", "-"),
        **dict.fromkeys("\u0640\ufe0e\ufe0f"),  # the Arabic stretching stroke, and the two styles of an emoji
    }
)


def search_form(text: str) -> str:
    """Return a text without accents, letter case, invisible characters and typographic variants."""
    if text.isascii():
        return text.lower().translate(_PLAIN)
    # Folding the case can give composed letters, and decomposing can give capitals, as of the sign for a trade mark.
    decomposed = unicodedata.normalize("NFKD", unicodedata.normalize("NFKD", text).casefold())
    letters = "".join(filter(_is_compared, decomposed)).translate(_PLAIN)
    return unicodedata.normalize("NFC", letters)


def _is_compared(character: str) -> bool:
    if combining := unicodedata.combining(character):
        return combining in _SPELLING_MARKS
    return unicodedata.category(character) != "Cf"
