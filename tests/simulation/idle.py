"""Idle producers in virtual time: how much of what they find is stale when all start at once, and when in order.

    PYTHONPATH=tests .venv/bin/python tests/simulation/idle.py --producers 3 --delay-ms 150 --hours 6

Targets and order are the node's own. Each producer searches with 2.7 million hashes a second, a core of 2026.
"""

import argparse
import heapq
import itertools
import random
import sys

from facechain.consensus.chain import HeaderNode
from facechain.consensus.params import Params
from facechain.consensus.proof_of_work import block_work
from facechain.consensus.validation import next_bits
from facechain.node.mining.staggered_start import recent_producer_keys, turn_ms

HASHES_PER_MS = 2_700
HOUR_MS = 3_600_000


class Network:
    """Producers that hear of each other's blocks after a delay."""

    def __init__(self, producers: int, delay_ms: float, *, in_order: bool, seed: int) -> None:
        self.params, self.in_order, self.delay_ms = Params(), in_order, delay_ms
        self.draw = random.Random(seed)
        self.keys = [bytes([number + 1]) * 32 for number in range(producers)]
        self.tips = [self.block(0, 0, bytes(32), None)] * producers
        self.searches = [0] * producers
        self.mined = self.deepest = 0
        self._count = itertools.count()
        self._events: list[tuple[float, int, int, HeaderNode | None, int]] = []

    def block(self, height: int, time_ms: int, key: bytes, parent: HeaderNode | None) -> HeaderNode:
        return HeaderNode(
            block_hash=self.draw.randbytes(32),
            height=height,
            time_ms=time_ms,
            producer=key,
            chainwork=height,
            parent=parent,
        )

    def search(self, who: int, now: float) -> None:
        """Begin on the next block when it is due, and note when it will be found."""
        tip, params = self.tips[who], self.params
        self.searches[who] += 1
        start = tip.time_ms + params.heartbeat_ms
        if self.in_order:
            at_work = recent_producer_keys(tip, self.keys)
            start += turn_ms(tip.hash, self.keys[who], at_work, spacing_ms=params.spacing_ms)
        bits = next_bits(
            params,
            parent_height=tip.height,
            parent_time_ms=tip.time_ms,
            anchor_time_ms=tip.anchor_time_ms,
        )
        found = max(now, start) + self.draw.expovariate(HASHES_PER_MS / block_work(bits))
        heapq.heappush(self._events, (found, next(self._count), who, None, self.searches[who]))

    def run(self, hours: float) -> float:
        """Let so many hours pass; return which part of the blocks is stale."""
        for who in range(len(self.keys)):
            self.search(who, 0)
        while self._events[0][0] < hours * HOUR_MS:
            now, _, who, block, search = heapq.heappop(self._events)
            if block is not None:
                self.hear(who, block, now)
            elif search == self.searches[who]:
                self.find(who, now)
        return 1 - max(tip.height for tip in self.tips) / self.mined

    def find(self, who: int, now: float) -> None:
        tip = self.tips[who]
        self.tips[who] = found = self.block(tip.height + 1, int(now), self.keys[who], tip)
        self.mined += 1
        for other in range(len(self.keys)):
            if other != who:
                arrival = now + self.delay_ms * self.draw.uniform(0.5, 1.5)
                heapq.heappush(self._events, (arrival, next(self._count), other, found, 0))
        self.search(who, now)

    def hear(self, who: int, block: HeaderNode, now: float) -> None:
        tip = self.tips[who]
        if block.height > tip.height:
            theirs = itertools.islice(block.ancestors(), block.height - tip.height, None)
            pairs = zip(tip.ancestors(), theirs, strict=True)
            self.deepest = max(self.deepest, sum(1 for _ in itertools.takewhile(differ, pairs)))
            self.tips[who] = block
            self.search(who, now)


def differ(pair: tuple[HeaderNode, HeaderNode]) -> bool:
    return pair[0] is not pair[1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--producers", type=int, default=3)
    parser.add_argument("--delay-ms", type=float, default=150)
    parser.add_argument("--hours", type=float, default=6)
    parser.add_argument("--seed", type=int, default=1)
    chosen = parser.parse_args()
    for in_order in (False, True):
        network = Network(chosen.producers, chosen.delay_ms, in_order=in_order, seed=chosen.seed)
        label = "in order:   " if in_order else "all at once:"
        stale = network.run(chosen.hours)
        sys.stdout.write(
            f"{label} {network.mined} blocks, {stale:.1%} stale, deepest fork {network.deepest}\n"
        )


if __name__ == "__main__":
    main()
