"""The pytest plugin that lets a run continue after a test has timed out.

pytest-timeout raises one error in the test. On its way out, the test would then wait for its hung child without a
limit, for example at the end of `with Popen(...)`. This plugin kills the test's processes first. It also keeps a
time limit on the clean-up, which pytest-timeout drops once a test has failed.
"""

import signal
import time
from collections.abc import Generator
from contextlib import suppress

import psutil
import pytest

from .warm_start import SERVER_IDS

CLEAN_UP_SECONDS_MAX = 120
CLOCK_TICK_SECONDS = 0.01


def kill_processes(started_after: float) -> None:
    """Kill the children that were started after this many seconds since boot, and all their descendants."""
    doomed = []
    for child in psutil.Process().children():
        with suppress(psutil.Error):
            if child.pid not in SERVER_IDS and child.create_time() - psutil.boot_time() >= started_after:
                doomed += [child, *child.children(recursive=True)]
    for process in doomed:
        with suppress(psutil.Error):
            process.kill()


class Alarm:
    """Wraps pytest-timeout's handler. The first alarm spares older processes, which belong to shared fixtures."""

    def __init__(self, seconds: float) -> None:
        self._fail_test = signal.getsignal(signal.SIGALRM)
        self._clean_up_seconds = min(seconds, CLEAN_UP_SECONDS_MAX)
        self.spare_running_processes()

    def spare_running_processes(self) -> None:
        self._started_after = time.clock_gettime(time.CLOCK_BOOTTIME) - CLOCK_TICK_SECONDS

    def limit_clean_up(self) -> None:
        self._started_after = 0.0
        signal.signal(signal.SIGALRM, self)
        signal.setitimer(signal.ITIMER_REAL, self._clean_up_seconds)

    def __call__(self, *arguments: object) -> None:
        __tracebackhide__ = True
        try:
            self._fail_test(*arguments)  # returns if a debugger is running
        except pytest.fail.Exception:
            kill_processes(self._started_after)
            self.limit_clean_up()
            raise


ALARM = pytest.StashKey[Alarm]()


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings) -> Generator[None, object, object]:
    result = yield
    if signal.getitimer(signal.ITIMER_REAL)[0]:
        item.stash[ALARM] = Alarm(settings.timeout)
        signal.signal(signal.SIGALRM, item.stash[ALARM])
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    if ALARM in item.stash:
        item.stash[ALARM].spare_running_processes()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    if ALARM not in item.stash:
        return (yield)
    item.stash[ALARM].limit_clean_up()
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
