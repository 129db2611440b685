"""Tunes CPython's thread switch interval and garbage collector for a node's workload."""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

SWITCH_SECONDS: Final = 0.0002
"""How long a thread may hold the GIL while another thread waits for it.

Verifying a signature releases the GIL for 60 µs. With the default of 5 ms and a busy event loop, getting it
back takes so long that a block's signatures take seconds.
"""

GC_THRESHOLDS: Final = (50_000, 20, 20)
"""The thresholds for `gc.set_threshold`, raised so that the cycle collector runs less often.

The mempool holds many objects without cycles. With the defaults (700, 10, 10), scanning them takes a tenth of
a node's time under load. `connection_garbage` collects what ended connections leave behind.
"""


def tune_interpreter() -> None:
    """Set the thread switch interval and the garbage collector's thresholds for the whole process."""
    sys.setswitchinterval(SWITCH_SECONDS)
    gc.set_threshold(*GC_THRESHOLDS)


@contextmanager
def tuned_interpreter() -> Iterator[None]:
    """Apply `tune_interpreter` temporarily, for a command that may run inside another program's process."""
    seconds, thresholds = sys.getswitchinterval(), gc.get_threshold()
    tune_interpreter()
    try:
        yield
    finally:
        sys.setswitchinterval(seconds)
        gc.set_threshold(*thresholds)
