"""Which bytes of a connection count as a slow transfer that makes progress."""

import pytest

from facechain.node.wire.slow_transfer import PAUSE_SECONDS_MAX, SlowTransfer
from facechain.system.tcp_progress import TcpProgress


def counted(transfer, now, *, received=0, sent=0, unsent=0):
    transfer.count(TcpProgress(received_bytes=received, sent_bytes=sent, unsent_bytes=unsent), now)
    return transfer.is_moving


@pytest.mark.parametrize("way", ["received", "sent"])
@pytest.mark.parametrize("rate, moves", [(101, True), (99, False)])
def test_a_transfer_moves_only_above_the_lowest_rate(way, rate, moves):
    transfer = SlowTransfer(100, 0.0)
    seen = [counted(transfer, now, unsent=1, **{way: rate * now}) for now in range(50)]
    assert set(seen[1:]) == {moves}


def test_a_burst_earns_only_one_pause():
    transfer = SlowTransfer(100, 0.0)
    counted(transfer, 0)
    seen = [counted(transfer, now, received=10**9) for now in (1, PAUSE_SECONDS_MAX, PAUSE_SECONDS_MAX + 1)]
    assert seen == [True, True, False]


def test_messages_that_pass_promptly_earn_nothing():
    transfer = SlowTransfer(100, 0.0)
    for now in range(5):
        transfer.on_frame()
        assert not counted(transfer, now, received=now * 10**6, sent=now * 10**6)
