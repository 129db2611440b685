"""Names a folder after a batch's title, for `produce` and `fetch`. The title may be a stranger's, so only its words are used."""

import re
import sys
import unicodedata
from typing import Final

from .hash_parsing import parse_short_id

NAME_CHARACTERS_MAX: Final = 50
"""At four bytes each, this leaves room for an id within the 255 bytes of a file name."""


def words_of_title(title: str) -> str:
    """Return the title's words in lower case, joined by dashes. The result may be empty.

    Letters that file names cannot have in this locale are left out.
    """
    encoding = sys.getfilesystemencoding()
    letters = unicodedata.normalize("NFKC", title).lower().encode(encoding, "replace").decode(encoding)
    words = "".join(letter if unicodedata.category(letter)[0] in "LMN" else "-" for letter in letters)
    return re.sub("-+", "-", words).strip("-")[:NAME_CHARACTERS_MAX].rstrip("-")


def folder_of_title(title: str) -> str | None:
    """Return a folder's name, or None if the title has no words or reads like an id, which commands would mistake."""
    name = words_of_title(title)
    return name if name and parse_short_id(name) is None else None
