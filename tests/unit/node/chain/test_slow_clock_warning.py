"""How long a node reports that its peers' blocks are dated in the future."""

from types import SimpleNamespace

import pytest

from facechain.consensus.params import Params
from facechain.node.chain import slow_clock_warning
from facechain.node.chain.slow_clock_warning import RECENT_MS, ClockWatch

NOW_MS = 1_800_000_000_000
DAY_MS = 86_400_000


@pytest.fixture
def steady(monkeypatch):
    clock = SimpleNamespace(ms=0)
    monkeypatch.setattr(slow_clock_warning, "monotonic_ms", lambda: clock.ms)
    return clock


def watch_of(time_ms):
    watch = ClockWatch(Params())
    watch.on_future_header(SimpleNamespace(height=1, time_ms=time_ms), now_ms=NOW_MS)
    return watch


@pytest.mark.parametrize("ahead_ms", [70_000, DAY_MS])
def test_the_report_ends_a_minute_after_the_last_block_from_the_future(steady, ahead_ms):
    watch = watch_of(NOW_MS + ahead_ms)
    steady.ms = RECENT_MS - 1
    assert watch.ahead_ms(NOW_MS + steady.ms) == ahead_ms
    steady.ms = RECENT_MS
    assert watch.ahead_ms(NOW_MS + steady.ms) == 0


def test_the_report_ends_as_soon_as_the_local_clock_is_corrected(steady):
    watch = watch_of(NOW_MS + DAY_MS)
    steady.ms = 1_000
    assert watch.ahead_ms(NOW_MS + steady.ms + DAY_MS) == 0
