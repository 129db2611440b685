"""Judges the age of a saved wall-clock time, by the rule in `clocks`. It reads no clock, so code without I/O can use it."""


def is_recent(saved_ms: int, now_ms: int, span_ms: int) -> bool:
    """Return whether less than `span_ms` has passed since a saved time.

    A saved time in the future is not recent. The clock has been set back since, so its real age is unknown.
    """
    return 0 <= now_ms - saved_ms < span_ms
