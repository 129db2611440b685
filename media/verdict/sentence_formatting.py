"""Formats dates, lists and hashes for the sentences that tell a user whether an image is AI-generated."""

from __future__ import annotations

import calendar
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

SHORT_CHARACTERS: Final = 12


def on_date(time: int | str | None) -> str:
    """Format Unix milliseconds or ISO 8601 as " on 3 May 2026". Return "" for a missing or invalid time."""
    if time is None:
        return ""
    try:
        day = (
            datetime.fromisoformat(time)
            if isinstance(time, str)
            else datetime.fromtimestamp(time / 1_000, UTC)
        )
    except (OverflowError, ValueError, OSError):
        return ""
    return f" on {day.day} {calendar.month_name[day.month]} {day.year}"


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
