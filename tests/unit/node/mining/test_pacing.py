"""The pace of mining on the standard preset, with the real difficulty rule and simulated searches."""

import random
from dataclasses import replace
from statistics import mean

import pytest

from facechain.consensus.chain import HeaderNode
from facechain.consensus.params import Params
from facechain.consensus.proof_of_work import block_work
from facechain.consensus.validation import next_bits
from facechain.node.mining.pacing import BURST_BLOCKS, UNPACED, needs_pacing, pace_after
from facechain.node.settings.network_presets import PRESETS

STANDARD = PRESETS["standard"]
INTERVAL_MS = STANDARD.spacing_ms
PLAIN, COMPILED, FAST = 900, 18_600, 900_000
"""Hashes per millisecond."""


class Chain:
    def __init__(self):
        self.draw, self.tip, self.now_ms, self.hashing_ms = random.Random(1), None, 0, 0
        self.append(0)

    def append(self, height):
        self.tip = HeaderNode(
            block_hash=self.draw.randbytes(32),
            height=height,
            time_ms=self.now_ms,
            producer=bytes(32),
            chainwork=height,
            parent=self.tip,
        )

    @property
    def work(self):
        tip = self.tip
        return block_work(
            next_bits(
                STANDARD,
                parent_height=tip.height,
                parent_time_ms=tip.time_ms,
                anchor_time_ms=tip.anchor_time_ms,
            )
        )

    def wait_ms(self, speed, *, busy, paced=True):
        pace = pace_after(self.tip, STANDARD, search_ms=self.work / speed) if paced else UNPACED
        start = pace.statements_ms if busy else max(pace.empty_ms, self.tip.time_ms + STANDARD.heartbeat_ms)
        return max(start - self.now_ms, 0)

    def mine(self, blocks, speed, **how):
        """Mine blocks, and return how many intervals each took."""
        intervals = []
        for _ in range(blocks):
            search_ms = 1 + int(self.draw.expovariate(speed / self.work))
            took_ms = self.wait_ms(speed, **how) + search_ms
            self.now_ms += took_ms
            self.hashing_ms += search_ms
            self.append(self.tip.height + 1)
            intervals.append(took_ms / INTERVAL_MS)
        return intervals


@pytest.mark.slow
@pytest.mark.parametrize("busy", [True, False])
def test_the_chain_continues_after_a_thousand_times_faster_miner_leaves(busy):
    chain = Chain()
    chain.mine(1_000, FAST, busy=busy)
    settled = chain.work
    chain.mine(1_000, FAST, busy=busy)
    assert chain.work == pytest.approx(settled, rel=0.01)
    assert chain.wait_ms(PLAIN, busy=busy) + chain.work / PLAIN < 1.1 * INTERVAL_MS


def test_an_idle_miner_with_machine_code_hardly_hashes():
    chain = Chain()
    assert mean(chain.mine(500, COMPILED, busy=False)) == pytest.approx(1, abs=0.01)
    assert chain.hashing_ms / chain.now_ms < 0.003


@pytest.mark.parametrize("outage_days", [0, 35])
def test_a_burst_is_mined_at_once_and_a_lasting_load_once_an_interval(outage_days):
    chain = Chain()
    chain.mine(20, FAST, busy=False)
    chain.now_ms += outage_days * 86_400_000
    for _ in range(2):
        intervals = chain.mine(BURST_BLOCKS + 50, FAST, busy=True)
        assert sum(intervals[: BURST_BLOCKS - 2]) < 0.01
        assert intervals[BURST_BLOCKS + 2 :] == pytest.approx([1] * 48, abs=0.01)
        assert max(chain.mine(90, FAST, busy=False)) < 2


@pytest.mark.slow
@pytest.mark.parametrize("busy", [True, False])
def test_a_high_difficulty_comes_down_with_waits_under_two_intervals(busy):
    chain = Chain()
    chain.mine(6_000, FAST, busy=True, paced=False)
    assert chain.work / PLAIN > 500 * INTERVAL_MS
    for _ in range(3):
        before = chain.work
        assert chain.wait_ms(FAST, busy=busy) < 2 * INTERVAL_MS
        assert mean(chain.mine(500, FAST, busy=busy)) < 2
        assert chain.work < 0.55 * before


def test_only_test_networks_and_a_fixed_difficulty_are_unpaced():
    assert [name for name, params in PRESETS.items() if needs_pacing(params)] == ["standard"]
    assert needs_pacing(Params())
    assert needs_pacing(replace(STANDARD, spacing_ms=1_000))


@pytest.mark.parametrize("burst, is_prompt", [(3, True), (BURST_BLOCKS, False)])
def test_blocks_that_confirm_a_registration_use_little_of_the_allowance(burst, is_prompt):
    chain = Chain()
    chain.mine(20, PLAIN, busy=False)
    chain.mine(burst, COMPILED, busy=True)
    usual, confirming = (
        pace_after(chain.tip, STANDARD, search_ms=0, is_confirming=flag) for flag in (False, True)
    )
    assert usual.empty_ms > chain.now_ms + INTERVAL_MS
    assert (confirming.empty_ms <= chain.now_ms + STANDARD.heartbeat_ms) is is_prompt
    assert confirming.statements_ms == usual.statements_ms
