"""Finds the text that a user meant by the bytes of a passphrase, such as the content of a passphrase file.

Editors and shells add things that nobody sees or types: a byte-order mark, blank lines, spaces at the ends,
another encoding, or accents as separate characters. A new key is encrypted with the text without them, so that
the typed passphrase opens it. Some stored keys are encrypted with the bytes, so both are tried.
"""

import re
import unicodedata
from contextlib import suppress
from typing import Final

from facechain.system.files.text_decoding import decode_marked_text

_SPECIAL_SPACE: Final = re.compile("[\u00a0\u2000-\u200a\u202f\u205f\u3000]")
_CONTROL: Final = re.compile("[\x00-\x08\x0a-\x1f\x7f-\x9f]")
_INVISIBLE: Final = " \t\r\n\ufeff\u200b"
_ASCII_SHARE_MIN: Final = 2 / 3
"""Bytes that are not UTF-8 count as Windows-1252 if this share is ASCII. Other scripts and random bytes have less."""


def typed_form(content: bytes) -> bytes | None:
    """Return the UTF-8 that a person would type for `content`, or None if it is not one line of text."""
    text = _decoded(content)
    if text is None:
        return None
    text = unicodedata.normalize("NFC", _SPECIAL_SPACE.sub(" ", text).strip(_INVISIBLE))
    return None if _CONTROL.search(text) else text.encode()


def without_line_end(content: bytes) -> bytes:
    """Remove one line end, whatever the encoding, for keys that are encrypted with the bytes of a file."""
    return content.removesuffix(b"\n").removesuffix(b"\r")


def spellings(passphrase: bytes) -> tuple[bytes, ...]:
    """Return the different byte strings with which a key may have been encrypted, if it was given `passphrase`."""
    forms = (typed_form(passphrase), without_line_end(passphrase), passphrase)
    return tuple(dict.fromkeys(form for form in forms if form))


def is_unicode(content: bytes) -> bool:
    """Return whether `content` is UTF-8 or has a byte-order mark, so that its encoding need not be guessed."""
    try:
        decode_marked_text(content)
    except UnicodeDecodeError:
        return False
    return True


def _decoded(content: bytes) -> str | None:
    with suppress(UnicodeDecodeError):
        for encoding, high_bytes in (("utf-16-le", content[1::2]), ("utf-16-be", content[::2])):
            if len(content) > 1 and not any(high_bytes):  # Latin letters in UTF-16 without a mark
                return content.decode(encoding)
        if is_unicode(content):
            return decode_marked_text(content)
        if sum(byte < 0x80 for byte in content) >= _ASCII_SHARE_MIN * len(content):
            return content.decode("cp1252")
    return None
