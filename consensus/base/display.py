"""The one way to show an id, a date and a time to a person.

What is shown can be pasted into a command. Commands accept the start of a batch's id, so that id is shortened. They
accept keys, network ids and all other ids only whole, so those are shown whole, with `bytes.hex`.
"""

from datetime import UTC, datetime
from typing import Final

SHORT_ID_DIGITS: Final = 12
"""The fewest digits by which a batch can be named."""


def short_batch_id(batch: bytes | str) -> str:
    """Return the start of a batch's id, which is given as bytes or in hex."""
    return (batch if isinstance(batch, str) else batch.hex())[:SHORT_ID_DIGITS]


def date_text(time: int | datetime) -> str:
    """Return the day of Unix milliseconds or of a `datetime`, in UTC, such as "2026-05-03"."""
    return _in_utc(time, "%Y-%m-%d")


def time_text(time: int | datetime) -> str:
    """Return Unix milliseconds or a `datetime` to the second, such as "2026-05-03 14:05:09 UTC"."""
    return _in_utc(time, "%Y-%m-%d %H:%M:%S UTC")


def duration_text(seconds: float) -> str:
    """Return a length of time, rounded to the largest unit that fits twice, such as "70 minutes"."""
    for unit, length in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:,.0f} {unit}"
    return f"{seconds:.0f} seconds"


def _in_utc(time: int | datetime, pattern: str) -> str:
    try:
        moment = time if isinstance(time, datetime) else datetime.fromtimestamp(time / 1_000, UTC)
        return (moment.astimezone(UTC) if moment.tzinfo else moment).strftime(pattern)
    except (OverflowError, ValueError, OSError):  # an author can claim any time
        return str(time) if isinstance(time, datetime) else f"{time} ms"
