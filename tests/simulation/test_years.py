"""What comes of a network over days, by the node's own rules and without its processes."""

import random
from dataclasses import replace

from facechain.consensus.proof_of_work import block_work
from facechain.consensus.validation import HeaderContext, earliest_time, next_bits
from facechain.node.settings.network_presets import new_network_params

from .idle import HASHES_PER_MS, HOUR_MS, Network

PRODUCERS = [bytes([number]) * 32 for number in range(5)]
RENTED = 10_000
"""Times the hash rate of one producer, by a GPU that it has for an hour."""


def visit(params):
    """Return the first producer's part of the blocks in that hour, and the hours from its end to the next block."""
    draw, bits, height = random.Random(1), params.pow_limit_bits, 1
    hashes = len(PRODUCERS) * HASHES_PER_MS * params.spacing_ms
    while block_work(bits) < hashes:  # as hard as all of them make it
        height += 1
        bits = next_bits(params, parent_height=height, parent_time_ms=HOUR_MS, anchor_time_ms=HOUR_MS)
    now, end = float(HOUR_MS), 2.0 * HOUR_MS
    sealed = []
    while True:
        context = HeaderContext(
            parent_hash=b"",
            parent_time_ms=int(now),
            height=height + len(sealed) + 1,
            median_time_ms=int(now),
            bits=bits,
            recent_producers=tuple(sealed[1 - params.producer_window :]),
            newest_time_ms=int(now),
        )
        times = {}
        for key in PRODUCERS:
            start = max(now, earliest_time(context, params, producer=key, version=2) or 0)
            search = draw.expovariate(HASHES_PER_MS / block_work(bits))
            rented = key == PRODUCERS[0] and start + search / RENTED < end
            times[key] = start + (search / RENTED if rented else search)
        first = min(times, key=lambda key: times[key])
        if times[first] > end:
            return sealed.count(PRODUCERS[0]) / len(sealed), (times[first] - end) / HOUR_MS
        now = times[first]
        sealed.append(first)
        bits = next_bits(
            params, parent_height=height + len(sealed), parent_time_ms=int(now), anchor_time_ms=HOUR_MS
        )


def test_a_rented_gpu_seals_no_more_than_its_share_and_leaves_no_gap():
    params = new_network_params("standard", administrators=3, producers=len(PRODUCERS), version=2)
    part, gap_hours = visit(params)
    assert part < 0.45
    assert gap_hours < 0.25
    part, gap_hours = visit(replace(params, producer_share=0))
    assert part > 0.95
    assert gap_hours > 0.25


def test_idle_producers_that_start_in_order_seal_hardly_a_stale_block():
    stale = [Network(3, 150, in_order=in_order, seed=1).run(0.5) for in_order in (False, True)]
    assert stale[0] > 0.5
    assert stale[1] < 0.05
