"""The one way to show an id, a date, a time, a duration, a size and a count to a person.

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
    for unit, length in (("day", 86_400), ("hour", 3_600), ("minute", 60)):
        if seconds >= 2 * length:
            return counted(round(seconds / length), unit)
    return counted(round(seconds), "second")


def size_text(size_bytes: int) -> str:
    """Return a number of bytes in the largest unit that fits, such as "900 B", "1.5 KiB" or "713 MiB"."""
    for power, unit in enumerate(("B", "KiB", "MiB", "GiB", "TiB")):
        if size_bytes < 1024 ** (power + 1):
            size = size_bytes / 1024**power
            return f"{round(size, 1 if size < 100 else None):,g} {unit}"
    return "1 PiB or more"  # an author can claim any size


def counted(count: int, noun: str) -> str:
    """Return a number with a noun whose plural is regular, such as "1 face", "1,200 faces" or "2 batches"."""
    ending = "es" if noun.endswith(("ch", "sh", "s")) else "s"
    return f"{count:,} {noun}{'' if count == 1 else ending}"


def _in_utc(time: int | datetime, pattern: str) -> str:
    try:
        moment = time if isinstance(time, datetime) else datetime.fromtimestamp(time / 1_000, UTC)
        return (moment.astimezone(UTC) if moment.tzinfo else moment).strftime(pattern)
    except OverflowError, ValueError, OSError:  # an author can claim any time
        return str(time) if isinstance(time, datetime) else f"{time} ms"
