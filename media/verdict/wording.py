"""Dates, lists and hashes as the sentences of a verdict have them."""

from __future__ import annotations

import calendar
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

SHORT_CHARACTERS: Final = 12


def on_date(time: int | str | None) -> str:
    """Return ` on 3 May 2026` for Unix milliseconds or ISO 8601; nothing for a missing or impossible time."""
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


def listed(names: Sequence[str]) -> str:
    """Return `a, b and c`."""
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def sentence(text: str) -> str:
    """Return a phrase with a capital and a full stop. It may end in somebody's own words, which may have one."""
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "!", "?")) else ".")


def short(text: str) -> str:
    """Return the first digits of a hash; a leading run of zeros, as work makes it, is kept."""
    return text if len(text) <= SHORT_CHARACTERS else text[:SHORT_CHARACTERS] + "…"


def short_hashes(text: str) -> str:
    """Return a sentence with every hash in it shortened."""
    return re.sub("[0-9a-f]{64}", lambda found: short(found[0]), text)
