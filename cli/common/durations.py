"""Reads durations such as `30s` or `7d` from the command line."""

import re
from typing import Final

from facechain.cli.errors import UsageError

_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_DURATION: Final = re.compile(r"([1-9][0-9]{0,9})([smhd])")


def duration_seconds(text: str, option: str) -> int:
    """Return the seconds of a duration. Raises UsageError, which names `option`, if `text` is none."""
    match = _DURATION.fullmatch(text.strip())
    if match is None:
        raise UsageError(
            f"{option} {text[:80]!r} is not a duration",
            advice="use a number followed by s, m, h or d, such as 30m or 7d",
        )
    return int(match[1]) * _SECONDS[match[2]]
