"""Human-readable names, such as "Example Lab", that administrators give to keys.

A name is written in the note of a role proposal. It counts only if that proposal granted a role that can
register images, so the administrators approved the name and the role together. This module also decides which
names are allowed, and which could be confused with each other.
"""

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.unicode_versions import is_word_character
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind, RoleAction
from facechain.consensus.payloads import RoleProposal

NAME_CHARACTERS_MAX: Final = 64
NAMED_ROLES: Final = PERMISSIONS[Kind.IMAGE_BATCH]
"""Roles that may register images. A proposal that grants one of them can also give the key a display name."""

_MARK, _END = "name: ", "; "
_ALLOWED: Final = f"1 to {NAME_CHARACTERS_MAX} letters, digits, single spaces and any of -.,&'()+/, with at least one letter, and not resembling a key"
_PUNCTUATION: Final = frozenset(" -.,&'()+/")
_KEY: Final = re.compile(r"(?=.*\d)[0-9a-fA-F]{8,}|[\W\d_]*")

_LOWERCASE_LOOKALIKES: Final = str.maketrans(
    "\u0430\u0435\u043e\u0440\u0441\u0443\u0445\u0456\u0458\u0455\u04bb\u0501\u051b\u051d\u03b1\u03bf\u03bd\u03c1\u03c5\u03ba\u03b9\u03c7\u03b3i10",
    "aeopcyxljshdqwaovpukl" + "xyllo",
)
"""Maps lowercase Cyrillic and Greek letters, and digits, to the Latin letters that they resemble."""
_UPPERCASE_LOOKALIKES: Final = str.maketrans(
    "\u0410\u0412\u0415\u041a\u041c\u041d\u041e\u0420\u0421\u0422\u0423\u0425\u0406\u0408\u0405\u0391\u0392\u0395\u0396\u0397\u0399\u039a\u039c\u039d\u039f\u03a1\u03a4\u03a5\u03a710",
    "ABEKMHOPCTYXIJSABEZHIKMNOPTYXIO",
)
"""Maps uppercase Cyrillic and Greek letters, and digits, to the Latin letters that they resemble."""


def with_name(name: str, note: str) -> str:
    """Add a key's display name to the free-text `note` of a proposal that grants the key a role.

    Return the new note, which starts with the name. Raises DecodeError if the name is not allowed.
    """
    if not _is_allowed(name):
        raise DecodeError("name", expected=_ALLOWED, got=repr(name))
    return f"{_MARK}{name}" + (f"{_END}{note}" if note else "")


def name_in(proposal: RoleProposal) -> str | None:
    """Return the name that a role proposal gives to its key, or None if it gives no valid name."""
    if proposal.action is not RoleAction.GRANT or proposal.role not in NAMED_ROLES:
        return None
    if not proposal.note.startswith(_MARK):
        return None
    name = proposal.note.removeprefix(_MARK).partition(_END)[0]
    return name if _is_allowed(name) else None


def confusable_name(name: str, others: Iterable[str]) -> str | None:
    """Return the first of ``others`` that a reader could mistake for ``name``, or None."""
    skeletons = _skeletons(name)
    return next((other for other in others if skeletons & _skeletons(other)), None)


def _is_allowed(name: str) -> bool:
    return (
        0 < len(name) <= NAME_CHARACTERS_MAX
        and name == unicodedata.normalize("NFKC", " ".join(name.split()))
        and all(letter in _PUNCTUATION or is_word_character(letter) for letter in name)
        and _KEY.fullmatch(name) is None
    )


def _skeletons(name: str) -> frozenset[str]:
    """Return a lowercase and an uppercase form of `name`, for detecting names that look the same.

    Accents and punctuation are removed, and characters that resemble a Latin letter are replaced by it.
    """
    plain = "".join(letter for letter in unicodedata.normalize("NFKD", name) if letter.isalnum())
    small = plain.lower().translate(_LOWERCASE_LOOKALIKES).replace("rn", "m").replace("vv", "w")
    return frozenset({small, plain.upper().translate(_UPPERCASE_LOOKALIKES)})
