"""The plain field of an image file that says how it was made: IPTC's Digital Source Type, in XMP.

Owns its reading and its spellings. Nobody signs it, and anybody can write it.
"""

from __future__ import annotations

import re
from typing import Final

from ..metadata.blocks import find_packets
from ..metadata.xmp import read_property

SOURCES: Final = "http://cv.iptc.org/newscodes/digitalsourcetype/"
"""How the addresses of IPTC's types begin."""

FIELD: Final = "DigitalSourceType"

_PREFIX: Final = re.compile(
    r"^(?:https?://cv\.iptc\.org/newscodes/digitalsourcetype/|digsrctype:)", re.IGNORECASE
)


def term_of(address: str) -> str:
    """Return IPTC's term in an address with http or https, or in a QCode; anything else as it is."""
    return _PREFIX.sub("", address.strip())


def read_sources(data: bytes) -> tuple[str, ...]:
    """Return each Digital Source Type that the XMP of an image file names; IPTC's terms start with `SOURCES`."""
    terms = (term_of(value) for packet in find_packets(data) for value in read_property(packet, FIELD))
    return tuple(dict.fromkeys(SOURCES + term if term.isalnum() else term for term in terms))


def read_source(data: bytes) -> str | None:
    """Return the first of `read_sources`, None without one."""
    return next(iter(read_sources(data)), None)


def read_packet(data: bytes) -> bytes:
    """Return the first XMP packet of an image file, empty without one."""
    return next(iter(find_packets(data)), b"")
