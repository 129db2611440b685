"""Reads IPTC's Digital Source Type, the XMP field that says how an image was made.

The field is unsigned, so anyone can write it.
"""

import re
from typing import Final

from facechain.media.metadata.blocks import find_packets
from facechain.media.metadata.xmp import read_property

SOURCES: Final = "http://cv.iptc.org/newscodes/digitalsourcetype/"
"""The URI prefix of IPTC's Digital Source Types."""

FIELD: Final = "DigitalSourceType"

_PREFIX: Final = re.compile(
    r"^(?:https?://cv\.iptc\.org/newscodes/digitalsourcetype/|digsrctype:)", re.IGNORECASE
)


def term_of(address: str) -> str:
    """Shorten an IPTC term for how an image was made to a bare name such as `digitalCapture`.

    The term may be given as a full URI, or with the prefix `digsrctype:`.
    """
    return _PREFIX.sub("", address.strip())


def read_sources(data: bytes) -> tuple[str, ...]:
    """Return the values of the XMP field that says how an image was made (IPTC's Digital Source Type).

    A short term such as `digitalCapture` is expanded to its full URI.
    """
    terms = (term_of(value) for packet in find_packets(data) for value in read_property(packet, FIELD))
    return tuple(dict.fromkeys(SOURCES + term if term.isalnum() else term for term in terms))


def read_source(data: bytes) -> str | None:
    """Return the first value of the XMP field that says how an image was made, or None if there is none."""
    return next(iter(read_sources(data)), None)
