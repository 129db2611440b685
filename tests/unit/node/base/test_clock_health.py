"""What is concluded from a clock that jumps, from blocks of the future, and from the clocks of peers."""

import pytest

from facechain.node.base.clock_health import SETTLE_MS, ClockHealth

LIMIT_MS = 15_000
START_MS = 1_800_000_000_000
HOUR_MS = 3_600_000


class Clocks:
    def __init__(self) -> None:
        self.steady, self.set_by = 0, 0
        self.health = ClockHealth(LIMIT_MS, wall_ms=self.wall, steady_ms=lambda: self.steady)

    def wall(self) -> int:
        return START_MS + self.steady + self.set_by

    def trouble(self, *, tip_ms=START_MS, blocks_ahead_ms=0, peers_ahead_ms=None):
        return self.health.trouble(
            tip_ms=tip_ms, blocks_ahead_ms=blocks_ahead_ms, peers_ahead_ms=peers_ahead_ms
        )


def test_a_clock_that_runs_is_right() -> None:
    clocks = Clocks()
    for _ in range(10):
        clocks.steady += HOUR_MS
        clocks.set_by += LIMIT_MS // 20  # as a time server adjusts it
        assert clocks.trouble(tip_ms=clocks.wall()) is None


@pytest.mark.parametrize("jump, way", [(HOUR_MS, "forward by 3,600 s"), (-HOUR_MS, "back by 3,600 s")])
def test_a_jump_is_believed_after_a_minute(jump, way) -> None:
    clocks = Clocks()
    clocks.set_by = jump
    found = clocks.trouble()
    assert way in found.reason
    assert found.pauses_mining
    clocks.steady += SETTLE_MS - 1
    assert clocks.trouble() is not None
    clocks.steady += 1
    assert clocks.trouble(tip_ms=clocks.wall()) is None


def test_a_short_jump_leaves_nothing_behind() -> None:
    clocks = Clocks()
    clocks.set_by = HOUR_MS
    assert clocks.trouble().pauses_mining
    clocks.steady, clocks.set_by = 20_000, 0
    assert clocks.trouble() is None


def test_a_second_jump_gets_a_minute_of_its_own() -> None:
    clocks = Clocks()
    for _ in range(2):
        clocks.set_by += HOUR_MS
        assert clocks.trouble().pauses_mining
        clocks.steady += SETTLE_MS - 1
    assert clocks.trouble().pauses_mining
    clocks.steady += 1
    assert clocks.trouble() is None


@pytest.mark.parametrize("peers", [None, 0, HOUR_MS])
@pytest.mark.parametrize("tip_ms", [START_MS, START_MS - 2 * HOUR_MS])
def test_a_node_whose_clock_has_jumped_back_does_not_blame_the_producer(peers, tip_ms) -> None:
    clocks = Clocks()
    clocks.set_by = -HOUR_MS
    found = clocks.trouble(tip_ms=tip_ms, blocks_ahead_ms=HOUR_MS, peers_ahead_ms=peers)
    assert "set back by 3,600 s" in found.reason
    assert "producer" not in found.advice
    assert found.pauses_mining


def test_a_tip_of_the_future_is_told_with_its_advice() -> None:
    found = Clocks().trouble(tip_ms=START_MS + HOUR_MS)
    assert "3,600 s ahead" in found.reason
    assert "db rollback" in found.advice  # the clock itself may be right
    assert found.pauses_mining


@pytest.mark.parametrize(
    "peers, advice, pauses",
    [
        (HOUR_MS, "correct this machine's clock", True),
        (0, "the miner of those blocks", False),
        (None, "correct this machine's clock", False),
    ],
)
def test_peers_decide_whose_clock_is_wrong_when_blocks_come_from_the_future(peers, advice, pauses) -> None:
    found = Clocks().trouble(blocks_ahead_ms=HOUR_MS, peers_ahead_ms=peers)
    assert advice in found.advice
    assert found.pauses_mining == pauses


def test_after_a_correction_the_advice_names_the_last_block_with_a_possible_time() -> None:
    clocks = Clocks()
    times = [START_MS - 3 * HOUR_MS, START_MS - 2 * HOUR_MS, START_MS - HOUR_MS, START_MS - 1, START_MS]
    clocks.set_by = -HOUR_MS
    found = clocks.health.trouble(
        tip_ms=times[-1], blocks_ahead_ms=0, peers_ahead_ms=None, chain=(4, times.__getitem__)
    )
    assert found.reason.endswith("which was set back by 3,600 s")
    assert found.advice.command == "facechain db rollback --to 2 --refuse"
    final = clocks.health.trouble(
        tip_ms=times[-1],
        blocks_ahead_ms=0,
        peers_ahead_ms=None,
        chain=(4, times.__getitem__),
        lowest_rollback=3,
    )
    assert final.advice.commands == ("facechain doctor",)
