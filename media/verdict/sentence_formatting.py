"""Formats dates, lists, places and hashes for the sentences that tell a user whether an image is AI-generated."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.display import date_text

if TYPE_CHECKING:
    from facechain.media.matching.comparison import Part

SHORT_CHARACTERS: Final = 12
OFF_CENTRE_MIN: Final = 0.1
"""A part is "in the middle" of an image if their centres are closer than this fraction of the image's side."""


def on_date(time: int | str | None) -> str:
    """Format Unix milliseconds or ISO 8601 as " on 2026-05-03". Return "" for a missing or invalid time."""
    if time is None:
        return ""
    try:
        day = (
            datetime.fromisoformat(time)
            if isinstance(time, str)
            else datetime.fromtimestamp(time / 1_000, UTC)
        )
    except OverflowError, ValueError, OSError:
        return ""
    return f" on {date_text(day)}"


def join_with_and(names: Sequence[str]) -> str:
    """Join names as "a, b and c"."""
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def sentence(text: str) -> str:
    """Capitalise a phrase and add a full stop, unless it already ends in punctuation, as a quotation may."""
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "!", "?")) else ".")


def short(text: str) -> str:
    """Shorten a hex hash to its first digits and an ellipsis."""
    return text if len(text) <= SHORT_CHARACTERS else text[:SHORT_CHARACTERS] + "…"


def short_hashes(text: str) -> str:
    """Shorten every 64-digit hex hash in a text."""
    return re.sub("[0-9a-f]{64}", lambda found: short(found[0]), text)


def share_and_place(part: Part, size: tuple[int, int]) -> str:
    """Say how large a part of an image of this size is, and where: "about 21% of this image, at the top right"."""
    box = part.box
    row = _side(box.top, box.height, size[1], "top", "bottom")
    column = _side(box.left, box.width, size[0], "left", "right")
    place = f"at the {row} {column}".strip() if row else f"on the {column}" if column else "in the middle"
    return f"about {part.percent}% of this image, {place}"


def _side(start: int, length: int, whole: int, first: str, last: str) -> str:
    offset = (start + length / 2) / whole - 0.5
    return "" if abs(offset) < OFF_CENTRE_MIN else first if offset < 0 else last
