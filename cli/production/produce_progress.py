"""Keeps the progress line of `produce`, `privacy-report` and `ablation` moving during steps that cannot count their work.

Fitting the clusters or the release filter is a few long calls into NumPy. A thread counts the seconds meanwhile.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Lock, Thread
from typing import Final

from facechain.cli.common.output import say
from facechain.cli.common.progress import bars

TICK_SECONDS: Final = 1.0
PAUSE_TICKS: Final = 5
"""How long a count may stand still before the seconds replace it. A shorter time would make the line flicker."""

Report = Callable[[str, int, int | None], None]


@contextmanager
def moving_bars(title: str | None = None, *, quiet: bool = False) -> Iterator[Report]:
    """Yield a callback like that of `bars`. Whenever no count is under way, the line shows the seconds instead.

    A step that cannot count reports 0 of 1. The seconds are labelled with `title`, or else with the latest step.
    """
    with bars(quiet=quiet) as report:
        clock = _Clock(report, title)
        thread = Thread(target=clock.run, name="progress", daemon=True)
        thread.start()
        try:
            yield clock.report
        finally:
            clock.stopped.set()
            thread.join()


@contextmanager
def announced_steps(suffix: str = "") -> Iterator[Callable[[str], None]]:
    """Yield a function that prints the name of a step that begins, and shows its seconds until the next one."""
    with moving_bars() as report:

        def announce(step: str) -> None:
            report(step, 1, 1)  # takes the bar off the terminal's last line
            say(step + suffix)
            report(step, 0, 1)

        yield announce


class _Clock:
    def __init__(self, draw: Report, title: str | None) -> None:
        self.stopped = Event()
        self._draw, self._title, self._step = draw, title, title or "start"
        self._lock = Lock()
        self._is_counting = False
        self._began = self._reported = time.monotonic()

    def report(self, step: str, done: int, total: int | None) -> None:
        with self._lock:
            self._reported = time.monotonic()
            if self._title is None and step != self._step:
                self._step, self._began = step, self._reported
            is_uncounted = (done, total) == (0, 1)
            self._is_counting = not is_uncounted and total is not None and done < total
            if is_uncounted:
                self._draw_seconds()
            else:
                self._draw(step, done, total)

    def run(self) -> None:
        while not self.stopped.wait(TICK_SECONDS):
            with self._lock:
                ticks = PAUSE_TICKS if self._is_counting else 1
                if time.monotonic() - self._reported >= ticks * TICK_SECONDS:
                    self._draw_seconds()

    def _draw_seconds(self) -> None:
        self._draw(f"{self._step}, seconds elapsed:", int(time.monotonic() - self._began), None)
