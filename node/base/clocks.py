"""The rule for time, by which a node recovers on its own after its clock was wrong.

The wall clock can step by any amount in either direction, and the monotonic clock stands still during sleep.

1. A delay within one process is measured with `monotonic_ms`.
2. A time that is saved, is shared between processes, or must count sleep comes from the wall clock. Ask
   `saved_times.is_recent` whether it should still delay something, because a time in the future must not.
3. A conclusion that depends on the wall clock is never stored. Keep the facts, and judge them at each use.
"""

import time


def monotonic_ms() -> int:
    """Return the monotonic clock in milliseconds."""
    return int(time.monotonic() * 1_000)
