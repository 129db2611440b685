"""The plain field of a picture file that says how it came about: IPTC's Digital Source Type, in the XMP packet.

Owns its reading. Nobody signs it, and anybody can write it.
"""

from __future__ import annotations

import re
from typing import Final

from ..pixels.picture import open_picture

SOURCES: Final = "http://cv.iptc.org/newscodes/digitalsourcetype/"
"""How the addresses of IPTC's types begin."""

_FIELD: Final = re.compile(rb""":DigitalSourceType(?:\s*=\s*["']|\s*>\s*)([^"'<\s]*)""")


def read_source(data: bytes) -> str | None:
    """Return the Digital Source Type that a picture's packet names, None without one; PictureUnreadable."""
    found = _FIELD.search(read_packet(data))
    return None if found is None else found[1].decode(errors="replace")


def read_packet(data: bytes) -> bytes:
    """Return the XMP packet of a picture file, empty without one; PictureUnreadable."""
    with open_picture(data) as picture:
        found = picture.info.get("xmp", b"")
    return found.encode() if isinstance(found, str) else bytes(found).rstrip(b"\0")
