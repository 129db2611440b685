"""Decides which metadata is known to hold no prompt, and so stays in a file whose prompts are removed.

Generators put prompts into captions, comments and fields of their own, and new ones appear all the time. So a
field is kept only if its name is on a list, or if its value cannot be a prompt.
"""

import re
from typing import Final

from facechain.media.metadata.xmp import Property

from .generator_labels import is_bare_label

VALUE_CHARACTERS_MAX: Final = 1_000

_AUTHORSHIP: Final = (
    "artist author xpauthor copyright credit creator rights license owner licensor usageterms"
)
_EQUIPMENT: Final = "software source creatortool make model lens lensmake lensmodel 0xa430 0xa433 0xa434"
_RIGHTS_IN_XMP: Final = (
    "webstatement attributionname attributionurl copyrightowner creatorcontactinfo datamining"
)
_ORIGIN_IN_XMP: Final = (
    "digitalsourcetype digitalsourcefiletype aisystemused aisystemversionused provenance documentid instanceid "
    "originaldocumentid facechainorigin"
)
_STRUCTURE_IN_XMP: Final = "format hasextendedxmp directory projectiontype iccprofile"
"""The XMP properties that describe the file itself, such as the list of a JPEG's gain maps (`Directory`)."""
_NAMES: Final = frozenset(
    f"{_AUTHORSHIP} {_EQUIPMENT} {_RIGHTS_IN_XMP} {_ORIGIN_IN_XMP} {_STRUCTURE_IN_XMP}".split()
) | {"creation time", "disclaimer"}
"""The metadata fields that are kept when prompts are removed from an image, in lower case.

They are PNG keywords, XMP properties and EXIF tags. An EXIF tag may be given in hex.
"""

_COLOUR_PROFILES: Final = ("raw profile type icc", "raw profile type icm")
_NO_WORDS: Final = re.compile(r"(?i)(?:[\s\d.,:/+TZ-]++|(?<=\d)e(?=[+-]?\d))*+|true|false")
"""Matches metadata values that cannot be a prompt: numbers (including `1e-07`), dates, and true or false."""
_SETTINGS: Final = re.compile(r"""(?i)\{|\A[\w ]{1,64}: ?["\[]|(?:prompt|workflow)\W{0,3}[:=]""")
"""Finds JSON, or a label such as `prompt:`, in a metadata value. ComfyUI writes both into EXIF tags like Make."""
_XMP_SYNTAX: Final = re.compile(rb"""</?[\w.:-]++/?>|\A[\w.:-]++\s*+=\s*+["']|["']\Z""")


def is_harmless(key: str, text: str) -> bool:
    """Return whether a metadata field is known to hold no prompt. `key` is a PNG keyword or the name of a tag."""
    if key.lower() in _COLOUR_PROFILES or _NO_WORDS.fullmatch(text) or is_bare_label(key, text):
        return True
    return key.lower() in _NAMES and len(text) <= VALUE_CHARACTERS_MAX and not _SETTINGS.search(text)


def is_harmless_property(item: Property, packet: bytes) -> bool:
    """Return whether a property of the XMP metadata `packet` is known to hold no prompt."""
    if item.values and all(is_bare_label(item.name, text) for text in item.values):
        return True
    if item.name.lower() in _NAMES:
        return all(is_harmless(item.name, text) for text in item.values)
    # The markup is examined, because the values of a structure do not include the attributes inside it.
    content = _XMP_SYNTAX.sub(b"", packet[item.start : item.end])
    return _NO_WORDS.fullmatch(content.decode(errors="replace").strip()) is not None
