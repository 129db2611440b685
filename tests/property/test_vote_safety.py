"""Whichever branch each witness is shown, and whichever votes are lost, no two conflicting blocks get a quorum."""

import random
from collections import defaultdict
from itertools import combinations

from facechain.client.base.checkpoint_status import Checkpoints, EndorsedBlock
from facechain.client.base.responses import BlockName
from facechain.client.witnessing.checkpoint_signer import _conflicting_vote
from facechain.client.witnessing.vote_file import Vote

TIP = 8
FORKS = (0, 1, 3)
"""For each branch, the last height that it shares with the first."""
RUNS = 200


class Votes(dict):
    at = dict.get

    def newest_first(self):
        return iter(sorted(self.values(), key=lambda vote: -vote.height))


def chain_of(branch):
    return {height: bytes([branch * (height > FORKS[branch]), height]) for height in range(1, TIP + 1)}


def shown(draw, chain, voters, keys):
    """Return what a node on `chain` reports, which has most of the votes for that chain."""
    blocks = {
        height: EndorsedBlock(
            height=height,
            hash=name,
            approvals=frozenset(key for key in sorted(voters[name]) if draw.random() < 0.8),
        )
        for height, name in chain.items()
    }
    quorum = len(keys) // 2 + 1
    final = max((height for height, block in blocks.items() if len(block.approvals) >= quorum), default=0)
    return Checkpoints(
        height=TIP,
        quorum=quorum,
        in_force=BlockName(height=final, hash=chain[final], content={}) if final else None,
        administrators=frozenset(keys),
        changes=(),
        blocks={height: block for height, block in blocks.items() if height >= final},
        chain=chain,
        content={},
    )


def has_conflict(seed, forbids):
    draw, chains, voters = (
        random.Random(seed),
        [chain_of(branch) for branch in range(len(FORKS))],
        defaultdict(set),
    )
    logs = {bytes([number]): Votes() for number in range(2 + seed % 4)}
    for _ in range(60):
        key, chain, height = draw.choice(sorted(logs)), draw.choice(chains), draw.randint(1, TIP)
        if not forbids(shown(draw, chain, voters, logs), height, logs[key]):
            logs[key][height] = Vote(height=height, hash=chain[height], sequence=0, time_ms=0)
            voters[chain[height]].add(key)
    final = [name for name, keys in voters.items() if 2 * len(keys) > len(logs)]
    return any(not any({*pair} <= {*chain.values()} for chain in chains) for pair in combinations(final, 2))


def test_no_conflicting_blocks_get_a_quorum():
    assert [seed for seed in range(RUNS) if has_conflict(seed, _conflicting_vote)] == []


def test_voting_below_a_stale_vote_would_be_unsafe():
    def forbids(status, height, votes):
        highest = status.find_contradiction(list(votes.newest_first())[:1])
        return height in votes or (highest is not None and not status.is_overtaken(highest.height))

    assert any(has_conflict(seed, forbids) for seed in range(40 * RUNS))
